package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/pegasuskv/pegasus/deploy/dev/services"
)

const (
	fsShell  = "org.apache.hadoop.fs.FsShell"
	dfsAdmin = "org.apache.hadoop.hdfs.tools.DFSAdmin"

	// The Kerberos principals of nodes and commands, and of Spark. Neither is HDFS's superuser.
	pegasusUser, sparkUser = "pegasus", "spark"

	snapshotName = "before-the-loss"
)

// hdfsStorage is an HDFS with its default timeouts, and with Kerberos in a secure drill.
type hdfsStorage struct {
	drill *drill
	kdc   *services.KDC // nil unless secure
	hdfs  *services.HDFS
}

func (s *hdfsStorage) start(ctx context.Context) (_ []*services.Daemon, err error) {
	d := s.drill
	properties := map[string]string{
		"dfs.namenode.heartbeat.recheck-interval": "300000", "dfs.namenode.stale.datanode.interval": "30000",
	}
	if d.secure {
		if s.kdc, err = services.StartKDC(ctx, filepath.Join(d.dir, "kdc"), pegasusUser, sparkUser); err != nil {
			return nil, err
		}
		d.onClose(func() { _ = s.kdc.Close() })
		maps.Copy(properties, map[string]string{
			"hadoop.rpc.protection": "privacy", "dfs.data.transfer.protection": "privacy",
			"dfs.encrypt.data.transfer.cipher.suites": "AES/CTR/NoPadding",
		})
	}
	s.hdfs, err = services.StartHDFS(ctx, services.HDFSOptions{
		Dir: filepath.Join(d.dir, "hdfs"), Measured: d.size >= 1<<30, Properties: properties, KDC: s.kdc,
	})
	if err != nil {
		return nil, err
	}
	d.onClose(func() { _ = s.hdfs.Close() })
	if d.secure {
		err = s.hadoop(ctx, fsShell, "-chown", pegasusUser, "/")
	}
	return []*services.Daemon{s.hdfs.NameNode, s.hdfs.DataNodes[0]}, err
}

func (s *hdfsStorage) url(path string) string { return "hdfs://" + s.hdfs.Address + path }

// hadoop runs a short administrative command as the superuser.
func (s *hdfsStorage) hadoop(ctx context.Context, class string, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, s.drill.stall)
	defer cancel()
	_, err := s.hdfs.Java(ctx, class, append([]string{"-fs", s.url("")}, args...)...)
	return err
}

func (s *hdfsStorage) login() (settings string, env []string) {
	principal := pegasusUser + "@" + services.Realm
	settings = fmt.Sprintf("hdfs: {conf_dir: %q, principal: %q, keytab: %q, kerberos_config: %q}",
		s.hdfs.ConfDir, principal, s.kdc.Keytab, s.kdc.Config)
	return settings, []string{
		"PEGASUS_CLIENT_HDFS_CONF_DIR=" + s.hdfs.ConfDir, "PEGASUS_CLIENT_HDFS_PRINCIPAL=" + principal,
		"PEGASUS_CLIENT_HDFS_KEYTAB=" + s.kdc.Keytab, "PEGASUS_CLIENT_HDFS_KERBEROS_CONFIG=" + s.kdc.Config,
	}
}

func (s *hdfsStorage) remove(ctx context.Context, path string) error {
	return s.hadoop(ctx, fsShell, "-rm", "-r", "-skipTrash", path)
}

func (s *hdfsStorage) freeze(ctx context.Context) (string, error) {
	if err := s.hadoop(ctx, dfsAdmin, "-allowSnapshot", backupsPath); err != nil {
		return "", err
	}
	return s.url(backupsPath + "/.snapshot/" + snapshotName), s.hadoop(ctx, fsShell, "-createSnapshot", backupsPath, snapshotName)
}

func (s *hdfsStorage) forSpark(cmd *exec.Cmd) {
	if s.kdc == nil {
		return
	}
	cmd.Args = append(cmd.Args, "-Dmaven.test.additionalClasspath="+s.hdfs.ConfDir, "-Djava.security.krb5.conf="+s.kdc.Config,
		"-Dspark.kerberos.principal="+sparkUser+"@"+services.Realm, "-Dspark.kerberos.keytab="+s.kdc.Keytab)
	cmd.Env = append(os.Environ(), s.kdc.HadoopLogin(sparkUser)...) // spark-submit would log in
}
