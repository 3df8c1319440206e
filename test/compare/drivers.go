package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// The systems.
const (
	systemPegasus       = "pegasus"        // three nodes
	systemPegasusOne    = "pegasus-one"    // one node, one replica
	systemPegasusSecure = "pegasus-secure" // three nodes with TLS and authorization
	systemEtcd          = "etcd"
	systemRedis         = "redis"
)

// errNoSuchOp is about an operation that a system has not.
var errNoSuchOp = errors.New("the system has no such operation")

// pegasusDriver is that of package bench over several clients.
type pegasusDriver struct {
	bench.Driver
	clients []*client.Client
}

// tableTimeout is how long a table may take until all its partitions have leaders.
const tableTimeout = 5 * time.Minute

func openPegasus(ctx context.Context, o *loadOrder) (_ driver, err error) {
	d := &pegasusDriver{}
	defer func() {
		if err != nil {
			err = errors.Join(err, d.Close())
		}
	}()
	var tables []*client.Table
	for range max(1, o.Shape.Connections) {
		c, err := client.Open(ctx, o.clientOptions())
		if err != nil {
			return nil, err
		}
		d.clients = append(d.clients, c)
		t, err := o.openTable(ctx, c)
		if err != nil {
			return nil, err
		}
		tables = append(tables, t)
	}
	d.Driver = bench.Pegasus(tables...)
	if o.OnePartition {
		d.Driver = newFocus(d.Driver, o.Bench, int32(o.Parts))
	}
	return d, nil
}

func (o *loadOrder) clientOptions() client.Options {
	opts := client.Options{Metas: o.Endpoints, Timeout: o.Bench.Timeout}
	if o.Secured != "" {
		opts.TLS, opts.Token = client.TLSFiles(o.Secured.caFile(), "", ""), client.TokenFile(o.Secured.tokenFile())
	}
	return opts
}

// openTable creates the table if it is missing. On a secured cluster only the admin may do that.
func (o *loadOrder) openTable(ctx context.Context, c *client.Client) (*client.Table, error) {
	ctx, cancel := context.WithTimeout(ctx, tableTimeout)
	defer cancel()
	spec := client.TableSpec{Partitions: o.Parts, Replicas: o.Replicas, IfNotExists: true}
	if o.Secured == "" {
		return c.CreateTable(ctx, o.Table, spec)
	}
	admin, err := client.Open(ctx, o.Secured.admin(o.Endpoints))
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	if _, err := admin.CreateTable(ctx, o.Table, spec); err != nil {
		return nil, err
	}
	return c.Table(ctx, o.Table)
}

func (d *pegasusDriver) Close() error { return closeAll(d.clients) }

func closeAll[C io.Closer](clients []C) (err error) {
	for _, c := range clients {
		err = errors.Join(err, c.Close())
	}
	return err
}

// focus replaces the hash keys of operations by as many that are all in partition 0.
type focus struct {
	bench.Driver
	hashKeys [][]byte
}

// newFocus names the keys after the workload: a counter is no row of random bytes.
func newFocus(d bench.Driver, o bench.Options, partitions int32) *focus {
	return &focus{Driver: d, hashKeys: harness.KeysOf(o.Workload, 0, partitions, int(o.KeySpace))}
}

func (f *focus) Do(ctx context.Context, op *bench.Op) (int, error) {
	there := *op
	there.HashKey = f.hashKeys[keys.Hash(op.HashKey)%uint64(len(f.hashKeys))]
	return f.Driver.Do(ctx, &there)
}

// etcdDriver puts operations on an etcd cluster. A row is the key HASHKEY/SORTKEY.
type etcdDriver struct {
	clients []*clientv3.Client
	turn    atomic.Uint64
}

func openEtcd(ctx context.Context, o *loadOrder) (_ driver, err error) {
	d := &etcdDriver{}
	defer func() {
		if err != nil {
			err = errors.Join(err, d.Close())
		}
	}()
	endpoints := o.Endpoints
	if o.Shape.LeaderOnly {
		leader, err := etcdLeader(ctx, o.Endpoints)
		if err != nil {
			return nil, err
		}
		endpoints = []string{leader}
	}
	for range max(1, o.Shape.Connections) {
		c, err := dialEtcd(endpoints)
		if err != nil {
			return nil, err
		}
		d.clients = append(d.clients, c)
	}
	return d, nil
}

func dialEtcd(endpoints []string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: 5 * time.Second, Logger: zap.NewNop()})
}

// etcdLeader asks the members which of them leads.
func etcdLeader(ctx context.Context, endpoints []string) (string, error) {
	c, err := dialEtcd(endpoints)
	if err != nil {
		return "", err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for _, e := range endpoints {
		st, err := c.Status(ctx, e)
		if err != nil {
			return "", fmt.Errorf("status of %s: %w", e, err)
		}
		if st.Leader == st.Header.MemberId {
			return e, nil
		}
	}
	return "", errors.New("no member of etcd leads")
}

func (d *etcdDriver) Do(ctx context.Context, op *bench.Op) (int, error) {
	c := d.clients[d.turn.Add(1)%uint64(len(d.clients))]
	switch op.Kind {
	case bench.Write:
		_, err := c.Put(ctx, etcdKey(op.HashKey, op.SortKeys[0]), string(op.Values[0]))
		return 1, err
	case bench.Read:
		got, err := c.Get(ctx, etcdKey(op.HashKey, op.SortKeys[0])) // linearizable, the default
		if err != nil {
			return 0, err
		}
		return len(got.Kvs), nil
	case bench.MultiPut:
		puts := make([]clientv3.Op, len(op.SortKeys))
		for i := range puts {
			puts[i] = clientv3.OpPut(etcdKey(op.HashKey, op.SortKeys[i]), string(op.Values[i]))
		}
		_, err := c.Txn(ctx).Then(puts...).Commit()
		return len(puts), err
	case bench.Scan:
		got, err := c.Get(ctx, etcdKey(op.HashKey, nil), clientv3.WithPrefix(), clientv3.WithLimit(int64(op.Rows)))
		if err != nil {
			return 0, err
		}
		return len(got.Kvs), nil
	}
	return 0, fmt.Errorf("etcd, %s: %w", op.Kind, errNoSuchOp)
}

func etcdKey(hashKey, sortKey []byte) string {
	b := make([]byte, 0, len(hashKey)+1+len(sortKey))
	b = append(append(append(b, hashKey...), '/'), sortKey...)
	return string(b)
}

func (d *etcdDriver) ErrorKind(err error) string { return errorKind(err) }

func errorKind(err error) string {
	if errors.Is(err, context.DeadlineExceeded) {
		return "timeout"
	}
	return err.Error()
}

func (d *etcdDriver) Close() error { return closeAll(d.clients) }

// The clients of Redis.
const (
	goRedis = "go-redis" // a pool: a connection per operation that is under way
	rueids  = "rueidis"  // few connections, pipelined by themselves
)

func openRedis(ctx context.Context, o *loadOrder) (driver, error) {
	switch o.Shape.Client {
	case goRedis:
		c := redis.NewClient(&redis.Options{
			Addr: o.Endpoints[0], PoolSize: o.Shape.Connections, MaxRetries: -1,
			ReadTimeout: 10 * time.Second, WriteTimeout: 10 * time.Second,
		})
		return &goRedisDriver{c}, c.Ping(ctx).Err()
	case rueids:
		c, err := rueidis.NewClient(rueidis.ClientOption{
			InitAddress: o.Endpoints, DisableCache: true, DisableRetry: true, ForceSingleClient: true,
			PipelineMultiplex: multiplex(o.Shape.Connections),
		})
		if err != nil {
			return nil, err
		}
		return &rueidisDriver{c}, nil
	}
	return nil, fmt.Errorf("no client %q of Redis", o.Shape.Client)
}

// multiplex is how rueidis wants a number of connections told: as a power of two, -1 for one.
func multiplex(connections int) int {
	if connections <= 1 {
		return -1
	}
	return bits.Len(uint(connections - 1))
}

type goRedisDriver struct{ c *redis.Client }

func (d *goRedisDriver) Do(ctx context.Context, op *bench.Op) (int, error) {
	switch op.Kind {
	case bench.Write:
		return 1, d.c.Set(ctx, etcdKey(op.HashKey, op.SortKeys[0]), op.Values[0], 0).Err()
	case bench.Read:
		_, err := d.c.Get(ctx, etcdKey(op.HashKey, op.SortKeys[0])).Bytes()
		if errors.Is(err, redis.Nil) {
			return 0, nil
		}
		return 1, err
	}
	return 0, fmt.Errorf("redis, %s: %w", op.Kind, errNoSuchOp)
}

func (d *goRedisDriver) ErrorKind(err error) string { return errorKind(err) }
func (d *goRedisDriver) Close() error               { return d.c.Close() }

type rueidisDriver struct{ c rueidis.Client }

func (d *rueidisDriver) Do(ctx context.Context, op *bench.Op) (int, error) {
	switch op.Kind {
	case bench.Write:
		cmd := d.c.B().Set().Key(etcdKey(op.HashKey, op.SortKeys[0])).Value(rueidis.BinaryString(bytes.Clone(op.Values[0]))).Build()
		return 1, d.c.Do(ctx, cmd).Error()
	case bench.Read:
		_, err := d.c.Do(ctx, d.c.B().Get().Key(etcdKey(op.HashKey, op.SortKeys[0])).Build()).AsBytes()
		if rueidis.IsRedisNil(err) {
			return 0, nil
		}
		return 1, err
	}
	return 0, fmt.Errorf("redis, %s: %w", op.Kind, errNoSuchOp)
}

func (d *rueidisDriver) ErrorKind(err error) string { return errorKind(err) }
func (d *rueidisDriver) Close() error {
	d.c.Close()
	return nil
}
