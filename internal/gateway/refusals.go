package gateway

import "context"

// Why commands cannot keep the atomicity that they have in Redis (R2).
const (
	acrossKeys  = "Pegasus cannot write several keys atomically; send one command for each key, in a pipeline"
	keepsExpiry = "Pegasus cannot rewrite a value and keep its expiry atomically; use SET with EX"
	readsExpiry = "Pegasus cannot check a key's expiry and change it atomically; use plain EXPIRE, or SET"
	noScripts   = "Pegasus runs no scripts; for a lock, use SET with NX, SET with IFEQ and DELEX with IFEQ"
	noMulti     = "Pegasus has no transactions; use a pipeline without MULTI, such as pipeline(transaction=False)"
	noListing   = "use pegasus kv scan or pegasus kv count"
	noStore     = "Pegasus cannot write a set atomically"
	noFlush     = "drop the table and create it again"
)

// refusals explains the missing commands that an application of strings is likely to try.
var refusals = map[string]string{
	"mset": acrossKeys, "msetnx": acrossKeys, "rename": acrossKeys, "renamenx": acrossKeys, "copy": acrossKeys,
	"append": keepsExpiry, "setrange": keepsExpiry, "setbit": keepsExpiry, "incrbyfloat": keepsExpiry,
	"persist": readsExpiry,
	"eval":    noScripts, "evalsha": noScripts, "script": noScripts, "fcall": noScripts,
	"watch": noMulti,
	"keys":  noListing, "scan": noListing, "dbsize": noListing,
	"geosearchstore": noStore,
	"flushdb":        noFlush, "flushall": noFlush,
}

const errNoTransactions = redisError("ERR MULTI is not supported: " + noMulti)

// multi begins a transaction in which every command is refused. Refusing MULTI itself would not do:
// clients send the whole transaction at once, and its commands would then run one by one.
func multi(_ context.Context, c *call) error {
	c.session.inMulti = true
	c.ok()
	return nil
}

func exec(_ context.Context, c *call) error {
	if !c.session.inMulti {
		return errorf("EXEC without MULTI")
	}
	c.session.inMulti = false
	return redisError("EXECABORT Transaction discarded: " + noMulti)
}

func discard(_ context.Context, c *call) error {
	if !c.session.inMulti {
		return errorf("DISCARD without MULTI")
	}
	c.session.inMulti = false
	c.ok()
	return nil
}
