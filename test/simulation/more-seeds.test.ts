import { expectSeedsToPass } from './simulate';

test('the seeds 201 to 900 violate no invariant', () => expectSeedsToPass(201, 700));
