import { once } from 'node:events';
import ZooKeeper from 'zookeeper';

const EPHEMERAL = 1;

/** Sends only the two requests that any ZooKeeper lock needs: creates and deletes one node. Uses the same client as nestlock. */
export async function create(connect, { ttl }) {
  const client = new ZooKeeper({ connect, timeout: ttl, debug_level: 0 });
  client.init();
  await once(client, 'connect');
  return {
    async run(key, section) {
      const path = `/bare:${key}`;
      await answerTo((done) => client.a_create(path, '', EPHEMERAL, done));
      const result = await section();
      await answerTo((done) => client.a_delete_(path, -1, done));
      return result;
    },
  };
}

function answerTo(request) {
  return new Promise((resolve, reject) => {
    request((code, message) => (code === 0 ? resolve() : reject(new Error(message))));
  });
}
