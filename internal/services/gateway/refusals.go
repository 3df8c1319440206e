package gateway

import (
	"errors"
	"maps"
	"slices"
	"strings"
)

// Why commands are missing.
const (
	acrossKeys = "Pegasus is atomic for one key, and this command needs several; send one command for each key"
	noStore    = "Pegasus cannot write a set atomically"
	noFunction = "the gateway stores no functions; use EVAL"
)

// refusals explains the missing commands that an application of strings is likely to try.
var refusals = map[string]string{
	"copy": acrossKeys, "bitop": acrossKeys, "lcs": acrossKeys,
	"fcall": noFunction, "fcall_ro": noFunction, "function": noFunction,
	"geosearchstore": noStore,
}

// outOfScope has the commands of the other types of Redis.
var outOfScope = map[string]string{
	"lists": "blmove blmpop blpop brpop brpoplpush lindex linsert llen lmove lmpop lpop lpos lpush lpushx lrange lrem lset ltrim " +
		"rpop rpoplpush rpush rpushx",
	"sets": "sadd scard sdiff sdiffstore sinter sintercard sinterstore sismember smembers smismember smove spop srandmember srem " +
		"sscan sunion sunionstore",
	"sorted sets": "bzmpop bzpopmax bzpopmin zadd zcard zcount zdiff zdiffstore zincrby zinter zintercard zinterstore zlexcount zmpop " +
		"zmscore zpopmax zpopmin zrandmember zrange zrangebylex zrangebyscore zrangestore zrank zremrangebylex zremrangebyrank " +
		"zremrangebyscore zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion zunionstore",
	"streams":               "xack xadd xautoclaim xclaim xdel xgroup xinfo xlen xpending xrange xread xreadgroup xrevrange xsetid xtrim",
	"HyperLogLogs":          "pfadd pfcount pfmerge",
	"publish and subscribe": "psubscribe publish pubsub punsubscribe spublish ssubscribe subscribe sunsubscribe unsubscribe",
}

// Unsupported returns the commands of Redis on data that the gateway refuses whatever its flags, in order.
func Unsupported() []string {
	names := append(slices.Collect(maps.Keys(refusals)), "dump", "move", "randomkey", "restore", "sort", "swapdb", "wait")
	for _, ofType := range outOfScope {
		names = append(names, strings.Fields(ofType)...)
	}
	slices.Sort(names)
	return names
}

var errNoHashes = errors.New("no --hashes")

// unknownCommand says why a command is refused. For one without a reason of its own, the error begins
// like that of Redis, which clients match to detect features.
func unknownCommand(name string, typed []byte) error {
	if reason, known := refusals[name]; known {
		return errorf("%s is not supported: %s", strings.ToUpper(name), reason)
	}
	if commands[name] != nil {
		return errors.Join(errorf("unknown command '%s': start the gateway with --hashes to use hashes", clip(typed)), errNoHashes)
	}
	for kind, names := range outOfScope {
		if slices.Contains(strings.Fields(names), name) {
			return errorf("unknown command '%s': %s are out of scope for the Pegasus gateway, which has strings and hashes", clip(typed), kind)
		}
	}
	return errorf("unknown command '%s': the Pegasus gateway implements those in COMMAND LIST", clip(typed))
}
