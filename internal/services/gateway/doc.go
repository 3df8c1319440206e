// Package gateway serves tables over the Redis protocol, each as a database, RESP2 and RESP3. It keeps no data:
// every command becomes requests of the SDK. A Redis key is a hash key. Its string is the row whose sort
// key is empty, and with Options.Hashes, the other rows are the fields of its hash. Package rest serves
// all rows of the table over HTTP, with the same credentials.
//
// A connection has two goroutines. One reads the socket into an inbox. The other parses commands,
// runs them in stages, and writes the replies. A stage is a run of commands that have arrived
// together and have one key each, or any single other command.
//
// What no single request of the SDK can do runs on a copy of the key's row, which client.Table.Update
// then stores if the key has not changed meanwhile. Otherwise it runs again. With fields, that is
// client.Table.UpdateRows, and the copy has only those that the commands need.
//
// (gateway.R1) Replies are in the order of the commands, and a connection's commands on one key
// take effect in that order. Commands of one stage on different keys run concurrently.
//
// (gateway.R2) A string or hash command is atomic for each key, and so are a script and a transaction on
// one key. What needs more is refused and has no effect, unless Options.AtomicPerKey accepts it.
// Only UNLINK works in steps, on a hash that is too large for one write.
//
// (gateway.R3) After an error other than OUTCOMEUNKNOWN, a command has changed nothing. An error that
// a script returns as its result is no such error.
//
// (gateway.R4) A key never expires before the time that was asked for, given synchronized clocks.
// A field expires at the earlier of its own expiry and its hash's, and changing one leaves the other.
//
// (gateway.R5) A cluster that is reached over TLS sees only the token that a Redis client has
// presented, never a credential of the gateway.
//
// (gateway.R6) A command uses the tables that have the configured names, or had them within the last
// two seconds, given a control plane that answers.
//
// Replies are encoded by github.com/tidwall/redcon. Its server and its parsers are not used for
// clients, because they trust the lengths that a client declares, and read escapes unlike Redis.
package gateway
