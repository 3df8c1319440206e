package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/deploy/dev/services"
)

const (
	fsShell  = "org.apache.hadoop.fs.FsShell"
	dfsAdmin = "org.apache.hadoop.hdfs.tools.DFSAdmin"

	// The Kerberos principals of nodes and commands, and of Spark. Neither is HDFS's superuser.
	pegasusUser, sparkUser = "pegasus", "spark"
)

func (d *drill) url(path string) string { return "hdfs://" + d.hdfs.Address + path }

// hadoop runs a short administrative command as the superuser.
func (d *drill) hadoop(ctx context.Context, class string, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, d.stall)
	defer cancel()
	_, err := d.hdfs.Java(ctx, class, append([]string{"-fs", d.url("")}, args...)...)
	return err
}

// startServices starts Kafka and HDFS. The test services declare a daemon dead within seconds, so it
// restores the default timeouts of both.
func (d *drill) startServices(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Minute) // the first start downloads the jars
	defer cancel()
	var starting sync.WaitGroup
	var kafkaErr error
	starting.Go(func() {
		d.kafka, kafkaErr = services.StartKafka(ctx, services.KafkaOptions{
			Dir: filepath.Join(d.dir, "kafka"), Secure: d.secure,
			Properties: map[string]string{"broker.session.timeout.ms": "9000", "broker.heartbeat.interval.ms": "2000"},
		})
	})
	hdfsErr := d.startHDFS(ctx)
	if starting.Wait(); kafkaErr == nil {
		d.onClose(func() { _ = d.kafka.Close() })
	}
	if err := errors.Join(kafkaErr, hdfsErr); err != nil {
		return err
	}
	for _, daemon := range []*services.Daemon{d.kafka.Brokers[0], d.hdfs.NameNode, d.hdfs.DataNodes[0]} {
		d.usage.daemons[daemon.Name] = daemon.Pid()
	}
	return nil
}

func (d *drill) startHDFS(ctx context.Context) (err error) {
	properties := map[string]string{
		"dfs.namenode.heartbeat.recheck-interval": "300000", "dfs.namenode.stale.datanode.interval": "30000",
	}
	if d.secure {
		if d.kdc, err = services.StartKDC(ctx, filepath.Join(d.dir, "kdc"), pegasusUser, sparkUser); err != nil {
			return err
		}
		d.onClose(func() { _ = d.kdc.Close() })
		maps.Copy(properties, map[string]string{
			"hadoop.rpc.protection": "privacy", "dfs.data.transfer.protection": "privacy",
			"dfs.encrypt.data.transfer.cipher.suites": "AES/CTR/NoPadding",
		})
	}
	d.hdfs, err = services.StartHDFS(ctx, services.HDFSOptions{
		Dir: filepath.Join(d.dir, "hdfs"), Measured: d.size >= 1<<30, Properties: properties, KDC: d.kdc,
	})
	if err != nil {
		return err
	}
	d.onClose(func() { _ = d.hdfs.Close() })
	if !d.secure {
		return nil
	}
	return d.hadoop(ctx, fsShell, "-chown", pegasusUser, "/")
}

// hdfsLogin returns the keys for a secured HDFS: as YAML for nodes, and as variables for commands.
func (d *drill) hdfsLogin() (settings string, env []string) {
	principal := pegasusUser + "@" + services.Realm
	settings = fmt.Sprintf("hdfs: {conf_dir: %q, principal: %q, keytab: %q, kerberos_config: %q}",
		d.hdfs.ConfDir, principal, d.kdc.Keytab, d.kdc.Config)
	return settings, []string{
		"PEGASUS_CLIENT_HDFS_CONF_DIR=" + d.hdfs.ConfDir, "PEGASUS_CLIENT_HDFS_PRINCIPAL=" + principal,
		"PEGASUS_CLIENT_HDFS_KEYTAB=" + d.kdc.Keytab, "PEGASUS_CLIENT_HDFS_KERBEROS_CONFIG=" + d.kdc.Config,
	}
}
