// Uses the client of rows.mjs. The variable NODE_EXTRA_CA_CERTS makes Node.js trust the gateway's certificate.
//
//   NODE_EXTRA_CA_CERTS=gateway.crt node main.mjs https://gateway.example.com:6381 shop.token
import {readFile} from 'node:fs/promises';
import {Rows, hasCode} from './rows.mjs';

const [url, tokenFile] = process.argv.slice(2);
if (!url || !tokenFile) throw new Error('usage: node main.mjs URL TOKEN_FILE');
const users = new Rows(url, (await readFile(tokenFile, 'utf8')).trim());

// Put and get.
await users.put('alice', 'name', 'Alice');
const name = await users.get('alice', 'name');
console.log('name of alice:', name?.value);
console.log('name of bob:', await users.get('bob', 'name'));

// Read a range in pages. The character after "/" is "0", so the range has the sort keys that start with "order/".
for (const [i, item] of ['Book', 'Lamp', 'Pen', 'Mug', 'Hat'].entries()) {
  await users.put('alice', `order/${1001 + i}`, item);
}
for await (const page of users.pages('alice', {start: 'order/', stop: 'order0', limit: 2})) {
  console.log('page:', page.map((row) => `${row.sort_key}=${row.value}`).join(' '));
}

// An ETag matches only until the row's next write.
const unchanged = {'If-Match': name?.etag};
await users.put('alice', 'name', 'Alice Smith', unchanged);
try {
  await users.put('alice', 'name', 'Alice Jones', unchanged);
} catch (error) {
  if (!hasCode(error, 'condition_failed')) throw error;
  console.log('a write with an old ETag is refused, and the name stays', (await users.get('alice', 'name'))?.value);
}

// Concurrent updates of one row lose no change.
const addTag = (/** @type {string} */ tag) =>
  users.update('alice', 'tags', (tags = '[]') => JSON.stringify([...JSON.parse(tags), tag].sort()));
await Promise.all(['new', 'reader', 'vip'].map(addTag));
console.log('tags after three concurrent updates:', (await users.get('alice', 'tags'))?.value);
