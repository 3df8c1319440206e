// Uses Node.js libraries with their default settings, concurrently, through two gateways.
import assert from 'node:assert/strict';
import process from 'node:process';
import {RedisStore} from 'connect-redis';
import Redis from 'ioredis';
import {RateLimiterRedis} from 'rate-limiter-flexible';
import {createClient} from 'redis';

const [first, second] = process.argv.slice(2).map((addr) => `redis://${addr}`);
const nodeRedis = await createClient({url: first}).connect();
const ioredis = new Redis(second);
const times = (n, call) => Array.from({length: n}, (_, i) => call(i));

const store = new RedisStore({client: nodeRedis});
const session = (i) => ({cookie: {expires: new Date(Date.now() + 600_000).toISOString()}, user: i});
await Promise.all(times(150, (i) => store.set(`s${i}`, session(i))));
await Promise.all(times(150, (i) => store.touch(`s${i % 3}`, session(i))));
assert.equal((await store.get('s7')).user, 7);
await store.destroy('s7');
assert.equal(await store.length(), 149);
assert.equal((await store.all()).length, 149);
await store.clear();
assert.deepEqual(await store.ids(), []);

const limiters = [{storeClient: nodeRedis, useRedisPackage: true}, {storeClient: ioredis}].map(
  (client) => new RateLimiterRedis({...client, points: 30, duration: 3600}),
);
const results = await Promise.allSettled(times(100, (i) => limiters[i % 2].consume('alice')));
assert.equal(results.filter((r) => r.status === 'fulfilled').length, 30);
for (const limiter of limiters) {
  const state = await limiter.get('alice');
  assert.equal(state.consumedPoints, 100);
  assert.ok(state.msBeforeNext > 3000_000 && state.msBeforeNext <= 3601_000);
  await limiter.block('bob', 600);
  await assert.rejects(limiter.consume('bob'), {remainingPoints: 0});
  assert.ok(await limiter.delete('bob'));
}

await Promise.all([nodeRedis.quit(), ioredis.quit()]);
console.log('ok');
