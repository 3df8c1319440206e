package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/services/witness"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

// The fixtures of cluster version 4 add the data directories of two sites that have lost their writer: its
// standby in a pair, which has taken over, and a third site that follows that standby. They also add a witness
// that a cluster has joined, and backup folders with marker files.
const (
	writerName, writerID     = "paris", 5
	pairedName, pairedID     = "rome", 6
	followerName, followerID = "oslo", 7
	pairName                 = "europe"

	pairedTable = "orders" // consistent, with writes that the failover has left in Kafka
	sharedTable = "shared" // at all three sites, and outside the pair
	mergedTable = "merged" // at the follower: a damaged block was left out by a merge
	longTable   = "long"   // at the follower: rows with a long common prefix
	widerTable  = "wider"  // at the follower: widerRows rows whose prefix is so long that they get larger blocks
	widerRows   = 80

	joinedDir  = "joined-witness"
	nodeCAFile = "node-ca.pem" // the CA of the writer's nodes, with its key

	markedDir    = "marked"    // a released log, an accepted gap and a former mirror
	emptiedDir   = "emptied"   // its only backup was removed
	unclaimedDir = "unclaimed" // has lost the manifest of its first backup
)

// version4 is what the release served at the two sites.
type version4 struct {
	Pair            admin.PairPart
	Policy          access.Policy
	Applied, Writer rows // of pairedTable, at the standby and at the lost writer
	Shared          rows
	Merged, Long    rows
	Lost            []lostRanges

	Mirror  string    // the URL of markedDir's former mirror
	GapFrom time.Time // up to the backup in markedDir
	// Modified has the times of emptiedDir's objects, which a zip file rounds.
	Modified map[string]time.Time
}

// lostRanges are the keys of a partition that a merge could not read.
type lostRanges struct {
	Table  string
	Index  int
	Ranges []struct{ From, To []byte }
}

// newLabelledSite is site.New for a node whose label site is its cluster's name.
func newLabelledSite(binary, dir, name string, id int) (*harness.Cluster, error) {
	s, err := harness.OneNode(binary, dir, name, id)
	s.Nodes[0].Label = "site=" + name
	return s, err
}

func controlOf(s *harness.Cluster) *admin.HTTP {
	return &admin.HTTP{Members: []string{s.Nodes[0].Meta}, Timeout: testenv.Patience}
}

func (r *recorder) playVersion4() {
	paris, err1 := newLabelledSite(r.east.Binary, r.scratch, writerName, writerID)
	rome, err2 := newLabelledSite(r.east.Binary, r.scratch, pairedName, pairedID)
	oslo, err3 := newLabelledSite(r.east.Binary, r.scratch, followerName, followerID)
	ca, err4 := pki.NewAuthority("nodes of "+writerName, 100*365*24*time.Hour)
	if r.err = cmp.Or(r.err, err1, err2, err3, err4); r.err != nil {
		return
	}
	v := &version4{}
	r.contents.Version4 = v
	r.do(func() error { return r.joinWitness(ca.PEM()) })
	for _, s := range []*harness.Cluster{paris, rome, oslo} {
		defer s.Kill()
		r.do(func() error { return s.Start(r.ctx) })
		r.retry(s, "table", "create", sharedTable, "--partitions", fmt.Sprint(partitions))
	}
	r.mergeDamage(oslo, v)
	r.enlargeBlocks(oslo)
	r.markFolders(oslo, v)
	r.pair(paris, rome, oslo)
	r.failOver(paris, rome, oslo, v)
	r.retry(rome, "table", "env", "set", sharedTable, "home_sites="+pairedName, "allow_site_majority=true")

	for _, s := range []*harness.Cluster{rome, oslo} {
		withCA, _ := json.Marshal(string(ca.PEM().Cert)) // a string
		r.do(func() error {
			return readdress(r.ctx, s, `"`+paris.Nodes[0].Meta+`"]`, `"`+nowhere+`"],"node_ca":`+string(withCA), rome.Nodes[0].Meta, nowhere, oslo.Nodes[0].Meta, nowhere, r.broker, nowhere)
		})
	}
	r.do(func() error {
		pair, err := controlOf(rome).Pair(r.ctx)
		if err == nil {
			v.Pair = pair.PairPart
			v.Policy, err = controlOf(rome).Policy(r.ctx)
		}
		return err
	})
	for _, s := range []*harness.Cluster{rome, oslo} {
		s.Kill()
		r.do(func() error { return os.Rename(s.Nodes[0].DataDir, filepath.Join(r.dir, s.Name)) })
	}
}

// pair links the three sites, and gives the pair's catalog a table, a grant, a token and a revoked token.
func (r *recorder) pair(paris, rome, oslo *harness.Cluster) {
	f := linksfile.New(r.broker, paris.Entry(), rome.Entry(), oslo.Entry())
	f.Kafka.Keys = "at: third-site"
	f.Pair(linksfile.Pair{Name: pairName, Keys: "mode: consistent, cut_every: 1s, exclude: [" + sharedTable + "]"})
	for _, ends := range [][2]string{{writerName, pairedName}, {writerName, followerName}, {pairedName, followerName}} {
		f.Link(linksfile.Link{Name: ends[0] + "-" + ends[1], Table: sharedTable, From: ends[0], To: ends[1], Direction: "standby"})
	}
	file := filepath.Join(r.scratch, "pair.yaml")
	r.do(func() error { return f.Write(file) })
	r.retry(paris, "table", "create", pairedTable, "--partitions", fmt.Sprint(partitions))
	r.retry(paris, "link", "apply", "-f", file, "--all")
	r.retry(paris, "security", "grant", grantee, "--role", "read,write", "--table", pairedTable)
	for _, name := range []string{"first", "second"} {
		r.retry(paris, "security", "token", "create", grantee, filepath.Join(r.scratch, name+".token"))
	}
	r.await(func(ctx context.Context) error { // the standby records only the revocation of a token that it knows
		policy, err := controlOf(rome).Policy(ctx)
		if err != nil || len(policy.Tokens) != 2 {
			return cmp.Or(err, errors.New("the standby lacks a token"))
		}
		return paris.Run(ctx, nil, "security", "token", "revoke", policy.Tokens[0].ID())
	})
}

// failOver loses the writer while Kafka has an insert, an update and a delete that the standby has not applied.
func (r *recorder) failOver(paris, rome, oslo *harness.Cluster, v *version4) {
	for _, key := range []string{"kept", "updated", "deleted"} {
		r.retry(paris, "kv", "set", pairedTable, key, "s", "old")
		r.retry(paris, "kv", "set", sharedTable, key, "s", "old")
	}
	v.Applied, v.Shared = r.scanAt(paris, pairedTable), r.scanAt(paris, sharedTable)
	r.do(func() error {
		return cmp.Or(awaitRows(r.ctx, rome, pairedTable, v.Applied), awaitRows(r.ctx, rome, sharedTable, v.Shared), awaitRows(r.ctx, oslo, sharedTable, v.Shared))
	})
	r.await(func(ctx context.Context) error {
		pair, err := controlOf(rome).Pair(ctx)
		if err == nil && (!pair.InStep || len(pair.Unprotected()) > 0) {
			err = fmt.Errorf("the pair is not ready: %+v", pair)
		}
		return err
	})
	r.retry(rome, "link", "pause", pairedTable)
	r.await(func(ctx context.Context) error {
		k, err := controlOf(rome).Link(ctx, pairedTable)
		if err == nil && k.In.State != "paused" {
			err = fmt.Errorf("the link is %s", k.In.State)
		}
		return err
	})
	r.retry(paris, "kv", "set", pairedTable, "added", "s", "new")
	r.retry(paris, "kv", "set", pairedTable, "updated", "s", "new")
	r.retry(paris, "kv", "del", pairedTable, "deleted", "s")
	v.Writer = r.scanAt(paris, pairedTable)
	written := time.Now()
	r.await(func(ctx context.Context) error {
		k, err := controlOf(paris).Link(ctx, pairedTable)
		if err == nil && !k.Out.Reached.After(written) {
			err = fmt.Errorf("the writes are published only up to %s", k.Out.Reached)
		}
		return err
	})
	paris.Kill()
	r.retry(rome, "site", "failover", "--peer", writerName, "--now", "--yes")
	r.await(func(ctx context.Context) error {
		var jobs json.RawMessage
		if err := rome.Run(ctx, &jobs, "job", "list"); err != nil || !bytes.Contains(jobs, []byte(savedBacklog)) {
			return errors.Join(fmt.Errorf("the backlog is not saved: %s", jobs), err)
		}
		return checkFollows(ctx, oslo)
	})
	r.do(func() error { return awaitRows(r.ctx, rome, pairedTable, v.Applied) })
}

// savedBacklog is in the result of the job that saves the unapplied writes.
const savedBacklog = "saved 3 row writes"

func checkFollows(ctx context.Context, follower *harness.Cluster) error {
	k, err := controlOf(follower).Link(ctx, writerName+"-"+followerName)
	if err == nil && k.TableRole.Follows != pairedName {
		err = fmt.Errorf("%s does not follow %s: %+v", followerName, pairedName, k.TableRole)
	}
	return err
}

func (r *recorder) await(try func(context.Context) error) {
	r.do(func() error { return testenv.Retry(r.ctx, 2*time.Minute, try) })
}

func awaitRows(ctx context.Context, s *harness.Cluster, name string, want rows) error {
	return testenv.Retry(ctx, 2*time.Minute, func(ctx context.Context) error {
		got, err := scan(ctx, s, name)
		return cmp.Or(err, compare(got, want))
	})
}

// mergeDamage fills mergedTable and longTable, damages one block of the first, and merges what is left.
func (r *recorder) mergeDamage(s *harness.Cluster, v *version4) {
	const damaged = "this block is damaged"
	for name, hashKey := range map[string]string{mergedTable: "short", longTable: strings.Repeat("long", 1000)} {
		values := make([]client.KeyValue, 100)
		for i := range values {
			values[i] = client.KeyValue{SortKey: fmt.Appendf(nil, "%03d", i), Value: bytes.Repeat([]byte{byte(i)}, 200)}
		}
		if name == mergedTable {
			values[50].Value = []byte(damaged)
		}
		r.retry(s, "table", "create", name, "--partitions", fmt.Sprint(partitions))
		r.do(func() error {
			return s.WithTable(r.ctx, name, func(t *client.Table) error { return t.MultiSet(r.ctx, []byte(hashKey), values) })
		})
		r.retry(s, "table", "compact", name, "--wait")
	}
	s.Kill()
	files, _ := filepath.Glob(filepath.Join(s.Nodes[0].DataDir, "replicas", "*", "db-*", "*.sst")) // the pattern is valid
	for _, file := range files {
		r.do(func() error {
			data, err := os.ReadFile(file)
			if err != nil || !bytes.Contains(data, []byte(damaged)) {
				return err
			}
			return os.WriteFile(file, bytes.Replace(data, []byte(damaged), bytes.ToUpper([]byte(damaged)), 1), 0o600)
		})
	}
	r.do(func() error { return s.Start(r.ctx) })
	r.await(func(ctx context.Context) error { return s.Status(ctx, new(any), "unsafe", "recover", "--yes") })
	v.Merged, v.Long = r.scanAt(s, mergedTable), r.scanAt(s, longTable)
	r.do(func() error { return s.Run(r.ctx, &v.Lost, "partition", "ls", "--lost") })
}

var widerKey = bytes.Repeat([]byte{'w'}, 60_000)

// enlargeBlocks fills widerTable. A compaction chooses its block size from the properties of the previous files.
func (r *recorder) enlargeBlocks(s *harness.Cluster) {
	r.retry(s, "table", "create", widerTable, "--partitions", fmt.Sprint(partitions))
	for _, count := range []int{widerRows, 1} {
		r.do(func() error {
			return s.WithTable(r.ctx, widerTable, func(t *client.Table) (err error) {
				for i := range count {
					err = errors.Join(err, t.Set(r.ctx, widerKey, []byte{byte(i)}, fmt.Append(nil, i)))
				}
				return err
			})
		})
		r.retry(s, "table", "compact", widerTable, "--wait")
	}
}

// markFolders fills markedDir, emptiedDir and unclaimedDir.
func (r *recorder) markFolders(s *harness.Cluster, v *version4) {
	url := func(name string) string { return "file://" + filepath.Join(r.dir, name) }
	backUp := func(table, to string) (id string) {
		r.retry(s, "backup", "create", "--tables", table, "--to", url(to), "--wait")
		r.do(func() (err error) { id, err = onlyBackup(filepath.Join(r.dir, to)); return err })
		return id
	}
	v.Mirror, v.GapFrom = "file://"+filepath.Join(r.scratch, "mirror"), time.Now().UTC().Truncate(time.Second)
	id := backUp(mergedTable, markedDir)
	r.retry(s, "backup", "rm", url(markedDir), id, "--log-only", "--yes")
	r.retry(s, "backup", "accept-gap", url(markedDir), v.GapFrom.Format(time.RFC3339), id)
	r.retry(s, "backup", "mirror", "start", url(markedDir), v.Mirror)
	r.await(func(context.Context) error { _, err := os.Stat(filepath.Join(r.dir, markedDir, "mirrors")); return err })
	r.retry(s, "backup", "mirror", "stop", v.Mirror)

	// Only longTable has a file that is too large for its manifest, and so becomes an object.
	r.retry(s, "backup", "rm", url(emptiedDir), backUp(longTable, emptiedDir), "--yes")
	v.Modified = map[string]time.Time{}
	for _, name := range objectsIn(filepath.Join(r.dir, emptiedDir)) {
		r.do(func() error {
			info, err := os.Stat(filepath.Join(r.dir, emptiedDir, name))
			if err == nil {
				v.Modified[name] = info.ModTime().UTC()
			}
			return err
		})
	}

	backUp(longTable, unclaimedDir)
	for _, name := range []string{"backups", "manifest-copies"} {
		r.do(func() error { return os.RemoveAll(filepath.Join(r.dir, unclaimedDir, name)) })
	}
	backUp(mergedTable, unclaimedDir)
}

// onlyBackup returns the id of the only backup in a folder.
func onlyBackup(dir string) (string, error) {
	var m struct{ ID string }
	text, err := onlyManifest(dir)
	err = cmp.Or(err, json.Unmarshal(text, &m))
	return m.ID, err
}

// objectsIn lists the objects of a backup folder, relative to it.
func objectsIn(dir string) []string {
	names, _ := fs.Glob(os.DirFS(dir), "objects/*/*") // the pattern is valid
	return names
}

// joinWitness has the writer join a witness that makes its own credentials.
func (r *recorder) joinWitness(nodeCA pki.Pair) error {
	var p harness.Process
	defer p.Kill()
	dir := filepath.Join(r.dir, joinedDir)
	addr, err := startWitness(r.ctx, &p, r.east.Binary, dir, filepath.Join(r.scratch, "joined.log"), "--advertise", "localhost:1")
	if err != nil {
		return err
	}
	join, trust, err := witnessCredentials(dir)
	if err != nil {
		return err
	}
	member := admin.WitnessMember{WitnessCluster: admin.WitnessCluster{Name: writerName, ID: writerID}, NodeCA: string(nodeCA.Cert)}
	return errors.Join(witnessAt(addr, trust, join.Secret).JoinWitness(r.ctx, admin.WitnessJoin{Clusters: []admin.WitnessMember{member}}),
		os.WriteFile(filepath.Join(r.dir, nodeCAFile), append(nodeCA.Cert, nodeCA.Key...), 0o600))
}

// witnessCredentials reads a witness's join string, and returns a configuration that trusts only its CA.
func witnessCredentials(dir string) (witness.Join, *tls.Config, error) {
	text, err1 := os.ReadFile(filepath.Join(dir, witness.JoinFile))
	cert, err2 := os.ReadFile(filepath.Join(dir, "ca.crt"))
	join, err3 := witness.ParseJoin(string(text))
	cas, err4 := pki.ParseCAs("ca.crt", string(cert))
	return join, &tls.Config{RootCAs: cas.Pool(), ServerName: admin.WitnessHost}, cmp.Or(err1, err2, err3, err4)
}

// witnessAt returns a client of a witness. The secret may be empty.
func witnessAt(addr string, config *tls.Config, secret string) *admin.HTTP {
	credentials := rpc.Credentials{TLS: func() (*tls.Config, error) { return config.Clone(), nil }}
	if secret != "" {
		credentials.Token = func() (string, error) { return secret, nil }
	}
	return &admin.HTTP{Members: []string{addr}, Timeout: testenv.Patience, Credentials: credentials}
}
