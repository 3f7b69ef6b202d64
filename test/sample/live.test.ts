import { firstValueFrom } from 'rxjs';
import { LiveService } from '../../sample-app/live/live.service';
import { readSettings } from '../../sample-app/settings';

test('a page that connects again while the app closes gets no stream, which would keep the server open', async () => {
  const live = new LiveService(readSettings({}));
  await expect(firstValueFrom(live.views)).resolves.toHaveProperty('data');
  await live.onModuleDestroy();
  await expect(firstValueFrom(live.views, { defaultValue: 'ended' })).resolves.toBe('ended');
});
