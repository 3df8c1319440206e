package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/history"
)

const (
	table, restoredTable = "drill", "restored"
	eastName             = "east"

	// Paths in the storage.
	rootPath    = "/drill"
	setPath     = rootPath + "/set"
	backupsPath = rootPath + "/backups"
)

type step struct {
	name string
	run  func(context.Context) error
}

func (d *drill) steps() []step {
	ifSecure := func(name string, run func(context.Context) error) step {
		if !d.secure {
			return step{}
		}
		return step{name, run}
	}
	return slices.DeleteFunc([]step{
		{"start Kafka and the storage", d.startServices},
		{"start both sites", d.startSites},
		{"build the bulk-load set", d.buildSet},
		{"load it at east", d.load},
		{"link west, and sync it", func(ctx context.Context) error { return d.link(ctx, d.west) }},
		ifSecure("rotate certificates and tokens", d.rotate),
		{"back up east, with a log archive", d.backUp},
		{"roll east's disk back, and back it up", d.rollBack},
		{"split the table at east", d.split},
		{"rotate the backup key", d.rotateKey},
		{"choose a point in time", d.snapshot},
		{"destroy east, and start it empty", d.destroy},
		ifSecure("restore the grants, and add the tokens", d.restoreAccess),
		{"link east, and refill it", func(ctx context.Context) error { return d.link(ctx, d.east) }},
		{"restore a point in time", d.restore},
		{"check the restored table", d.checkRestored},
		{"count with Spark", d.count},
		{"link verify", d.verify},
		{"check both sites", d.checkSites},
		ifSecure("check the logs", d.checkLogs),
	}, func(s step) bool { return s.run == nil })
}

func (d *drill) linksFile() string   { return filepath.Join(d.dir, "links.yaml") }
func (d *drill) pointInTime() string { return d.point.HasNone.UTC().Format(time.RFC3339Nano) }

func (d *drill) startSites(ctx context.Context) (err error) {
	if err := d.addKey(ctx); err != nil {
		return err
	}
	if d.east, err = d.newSite(ctx, eastName, 1); err != nil {
		return err
	}
	if d.west, err = d.newSite(ctx, "west", 2); err != nil {
		return err
	}
	if d.secure {
		err = d.setUpAccess(ctx)
	} else {
		err = harness.BothWays(table, d.kafka.Addresses[0], d.east, d.west).Write(d.linksFile())
	}
	if err != nil {
		return err
	}
	return d.startWriter(ctx, d.east)
}

func (d *drill) newSite(ctx context.Context, name string, id int) (*harness.Cluster, error) {
	s, err := harness.OneNode(d.binary, d.dir, name, id)
	if err != nil {
		return nil, err
	}
	d.onClose(s.Kill)
	return s, d.startEmpty(ctx, s, name)
}

// startEmpty starts a site without data, with new CAs if it is secured, and creates the table. label
// names the process in the report.
func (d *drill) startEmpty(ctx context.Context, s *harness.Cluster, label string) error {
	if d.secure {
		if err := d.secureSite(ctx, s); err != nil {
			return err
		}
	}
	if err := d.start(ctx, s, label); err != nil {
		return err
	}
	return s.Run(ctx, nil, "table", "create", table, "--partitions", fmt.Sprint(d.partitions))
}

func (d *drill) buildSet(ctx context.Context) error {
	cmd := d.as(d.east, loaderName).Command(ctx, "bulkload", "build", "-o", "json", "--input", "/dev/stdin", "--format", "csv",
		"--table", table, "--to", d.url(setPath), "--scratch", d.dir)
	cmd.Stdin = newCSVReader(d.oracle.loadedRows)
	_, err := d.runTool(ctx, "bulkload build", 1<<20, cmd)
	return err
}

func (d *drill) load(ctx context.Context) error {
	if err := d.runJob(ctx, d.as(d.east, loaderName), "bulkload", "start", d.url(setPath), "--table", table, "--source", table); err != nil {
		return err
	}
	if err := d.startWriter(ctx, d.east); err != nil {
		return err
	}
	return d.files.remove(ctx, setPath)
}

// link applies the links file, waits until the empty site is filled, and sends a writer there.
func (d *drill) link(ctx context.Context, empty *harness.Cluster) error {
	if err := d.east.Run(ctx, nil, "link", "apply", "-f", d.linksFile(), "--all"); err != nil {
		return err
	}
	if err := d.awaitLinks(ctx, empty); err != nil {
		return err
	}
	if d.secure {
		d.halfLinked[len(d.halfLinked)-1].to = time.Now()
	}
	return d.startWriter(ctx, empty)
}

// awaitLinks waits until each site has all that the other has now. The status of behind shows the progress.
func (d *drill) awaitLinks(ctx context.Context, behind *harness.Cluster) error {
	now := time.Now()
	for _, s := range []*harness.Cluster{behind, d.east, d.west} {
		if err := d.awaitLink(ctx, s, now); err != nil {
			return err
		}
	}
	return nil
}

func (d *drill) backUp(ctx context.Context) error {
	east := d.as(d.east, backupName)
	if err := east.Run(ctx, nil, "archive", "start", table, "--to", d.url(backupsPath)); err != nil {
		return err
	}
	if err := d.awaitArchive(ctx, east, time.Now()); err != nil {
		return err
	}
	return d.takeBackup(ctx)
}

func (d *drill) takeBackup(ctx context.Context) error {
	east := d.as(d.east, backupName)
	if !d.secure {
		return d.runJob(ctx, east, "backup", "create", "--tables", table, "--to", d.url(backupsPath))
	}
	if err := d.east.Run(ctx, &d.grants, "security", "grants"); err != nil {
		return err
	}
	return d.runJob(ctx, east, "backup", "create", "--cluster", "--to", d.url(backupsPath))
}

// split comes between the backup and the point in time, so the restore and Spark must cross it.
func (d *drill) split(ctx context.Context) error {
	return d.runJob(ctx, d.east, "table", "split", table, "--partitions", fmt.Sprint(2*d.partitions), "--yes")
}

// snapshot chooses the point in time, and freezes the backups with writes on both sides of it.
func (d *drill) snapshot(ctx context.Context) (err error) {
	d.point.Has = time.Now()
	if err := d.awaitLink(ctx, d.east, d.point.Has); err != nil {
		return err
	}
	d.point.HasNone = time.Now().Truncate(time.Microsecond)
	if err := d.awaitArchive(ctx, d.as(d.east, backupName), d.point.HasNone.Add(time.Second)); err != nil {
		return err
	}
	d.frozen, err = d.files.freeze(ctx)
	return err
}

// loseEast kills east under its writer. What west has not confirmed may then be lost.
func (d *drill) loseEast(ctx context.Context) error {
	duplicated := time.Now()
	if err := d.awaitLink(ctx, d.west, duplicated); err != nil {
		return err
	}
	d.killEast()
	d.stopWriter[d.east]()
	d.notef("%d writes were not yet reported as duplicated, and may be lost", d.oracle.Lose(d.east.Name, duplicated))
	return nil
}

// destroy wipes east's disk, and starts it at the same addresses.
func (d *drill) destroy(ctx context.Context) error {
	if err := d.loseEast(ctx); err != nil {
		return err
	}
	if err := os.RemoveAll(d.east.Nodes[0].DataDir); err != nil {
		return err
	}
	return d.startEmpty(ctx, d.east, "east, rebuilt")
}

func (d *drill) restore(ctx context.Context) error {
	return d.runJob(ctx, d.as(d.east, backupName), "restore", "start", "--table", restoredTable, "--source", table,
		"--from", d.frozen, "--exact", d.pointInTime())
}

func (d *drill) checkRestored(ctx context.Context) error {
	t, err := d.openTable(ctx, d.east, checkerName, restoredTable)
	if err != nil {
		return err
	}
	if t.Partitions() != 2*d.partitions {
		return fmt.Errorf("the restored table has %d partitions, want the %d after the split", t.Partitions(), 2*d.partitions)
	}
	d.restored, err = d.check(ctx, d.east, restoredTable, d.point)
	return err
}

func (d *drill) count(ctx context.Context) error {
	// Other tests build in the same folder.
	cmd := exec.Command("flock", d.sparkPOM, "mvn", "-q", "-B", "-ntp", "-f", d.sparkPOM, "test",
		"-Dtest=DrillTest", "-Dsurefire.failIfNoSpecifiedTests=false", "-Dspark.local.dir="+d.dir,
		"-Dpegasus.from="+d.frozen, "-Dpegasus.at="+d.pointInTime(), "-Dpegasus.keys="+strings.Join(d.keyFiles, ","),
		fmt.Sprint("-Dpegasus.rows=", d.restored.rows), fmt.Sprint("-Dpegasus.checksum=", d.restored.checksum))
	d.files.forSpark(cmd)
	out, err := d.runTool(ctx, "Spark", 1<<20, cmd)
	if err == nil && !strings.Contains(out, fmt.Sprintf("counted %d rows", d.restored.rows)) {
		err = fmt.Errorf("the Spark job did not run:\n%s", out)
	}
	return err
}

func (d *drill) verify(ctx context.Context) error {
	cmd := d.east.Command(ctx, "link", "verify", "-o", "json", "-f", d.linksFile(), "--named", "3")
	_, err := d.runTool(ctx, "link verify", 1<<10, cmd)
	return err
}

// checkSites stops the writers, and requires all their acknowledged writes at both sites.
func (d *drill) checkSites(ctx context.Context) error {
	for _, stop := range d.stopWriter {
		stop()
	}
	now := time.Now()
	for _, s := range []*harness.Cluster{d.east, d.west} {
		if err := d.awaitLink(ctx, s, now); err != nil {
			return err
		}
		if _, err := d.check(ctx, s, table, history.Claim{Has: now}); err != nil {
			return err
		}
	}
	for _, w := range d.writers {
		if acked, failed := w.counts(); acked <= failed { // the oracle accepts any outcome of a failed write
			return fmt.Errorf("too few writes succeeded: %s", w)
		}
		if w.denied != nil {
			return fmt.Errorf("a write of writer %d was denied: %w", w.lane, w.denied)
		}
	}
	return nil
}
