// A client for the rows of one table, over the HTTP routes of a gateway. It treats keys and values as text.

/** A request that the gateway has refused. It has changed nothing, unless `code` is outcome_unknown. */
export class RowsError extends Error {
  /** @param {{code: string, error: string}} body */
  constructor({code, error}) {
    super(error);
    this.code = code;
  }
}

/** @type {(error: unknown, code: string) => boolean} */
export const hasCode = (error, code) => error instanceof RowsError && error.code === code;

export class Rows {
  #url;
  #token;

  /**
   * @param {string} url such as https://gateway.example.com:6381
   * @param {string} token
   */
  constructor(url, token) {
    this.#url = url;
    this.#token = token;
  }

  /**
   * Returns a row's value and ETag, or null if the row does not exist.
   * @param {string} hashKey
   * @param {string} sortKey
   */
  async get(hashKey, sortKey) {
    try {
      const response = await this.#request('GET', rowPath(hashKey, sortKey));
      return {value: await response.text(), etag: response.headers.get('ETag') ?? ''};
    } catch (error) {
      if (hasCode(error, 'not_found')) return null;
      throw error;
    }
  }

  /**
   * Writes a row. If the condition does not hold, the error has the code condition_failed.
   * @param {string} hashKey
   * @param {string} sortKey
   * @param {string} value
   * @param {{'If-Match'?: string, 'If-None-Match'?: '*'}} condition
   */
  async put(hashKey, sortKey, value, condition = {}) {
    await this.#request('PUT', rowPath(hashKey, sortKey), value, condition);
  }

  /**
   * Replaces a row's value with change(value), and starts again if another write comes in between.
   * After any other error it stops, because repeating a write with an unknown outcome could apply the change twice.
   * @param {string} hashKey
   * @param {string} sortKey
   * @param {(value: string | undefined) => string} change
   */
  async update(hashKey, sortKey, change) {
    for (;;) {
      const row = await this.get(hashKey, sortKey);
      try {
        return await this.put(
          hashKey,
          sortKey,
          change(row?.value),
          row ? {'If-Match': row.etag} : {'If-None-Match': '*'},
        );
      } catch (error) {
        if (!hasCode(error, 'condition_failed')) throw error;
      }
    }
  }

  /**
   * Yields the rows of a hash key, a page at a time, from the sort key `start` to before `stop`.
   * @param {string} hashKey
   * @param {{start?: string, stop?: string, limit?: number}} range
   * @returns {AsyncGenerator<{sort_key: string, value: string}[]>}
   */
  async *pages(hashKey, range = {}) {
    let after;
    do {
      const query = JSON.stringify({hash_key: hashKey, ...range, after});
      const response = await this.#request('POST', '/v1/range', query, {'Content-Type': 'application/json'});
      const page = await response.json();
      yield page.rows;
      after = page.next;
    } while (after !== undefined); // an empty string does not mean the end
  }

  /**
   * @param {string} method
   * @param {string} path
   * @param {string} [body]
   * @param {Record<string, string>} [headers]
   */
  async #request(method, path, body, headers) {
    const response = await fetch(this.#url + path, {
      method,
      body,
      headers: {Authorization: `Bearer ${this.#token}`, ...headers},
      signal: AbortSignal.timeout(10_000), // a write that gets no response has an unknown outcome
    });
    if (!response.ok) throw new RowsError(await response.json());
    return response;
  }
}

/** @type {(hashKey: string, sortKey: string) => string} */
const rowPath = (hashKey, sortKey) => `/v1/row?${new URLSearchParams({hash_key: hashKey, sort_key: sortKey})}`;
