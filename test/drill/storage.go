package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"

	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
)

// storage is where the drill keeps its dataset and backups.
type storage interface {
	// start returns the processes whose memory is reported.
	start(ctx context.Context) ([]*services.Daemon, error)
	url(path string) string
	// login returns the keys for a secured site: as YAML for nodes, and as variables for commands.
	login() (settings string, env []string)
	remove(ctx context.Context, path string) error
	// freeze returns the URL of the backups as they are now, if the storage has snapshots.
	freeze(ctx context.Context) (string, error)
	// forSpark lets Maven's Spark job read the storage.
	forSpark(cmd *exec.Cmd)
}

var storages = map[string]func(*drill) storage{
	"hdfs": func(d *drill) storage { return &hdfsStorage{drill: d} },
	"s3":   func(d *drill) storage { return &s3Storage{drill: d} },
}

// s3Storage is a MinIO. Nodes and commands find it through the AWS variables of this process.
type s3Storage struct {
	drill *drill
	minio *services.MinIO
}

func (s *s3Storage) start(ctx context.Context) (_ []*services.Daemon, err error) {
	if s.minio, err = services.StartMinIO(ctx, services.MinIOOptions{Dir: filepath.Join(s.drill.dir, "minio")}); err != nil {
		return nil, err
	}
	s.drill.onClose(func() { _ = s.minio.Close() })
	s.drill.secrets[services.S3SecretKey] = "the S3 secret key"
	services.IsolateFromAWS()
	return []*services.Daemon{s.minio.Server}, s.minio.SetEnv()
}

func (*s3Storage) url(path string) string { return "s3://" + services.S3Bucket + path }

func (*s3Storage) login() (string, []string) { return "", nil }

func (s *s3Storage) remove(ctx context.Context, path string) error {
	files, err := remote.Default().OpenExisting(ctx, s.url(path), nil)
	if err != nil {
		return err
	}
	defer files.Close() // it has nothing to finish
	return remote.Destroy(ctx, files)
}

func (s *s3Storage) freeze(context.Context) (string, error) { return s.url(backupsPath), nil }

func (s *s3Storage) forSpark(cmd *exec.Cmd) {
	cmd.Args = append(cmd.Args, "-Ps3")
	for key, value := range map[string]string{
		"endpoint": s.minio.Endpoint, "endpoint.region": services.S3Region, "path.style.access": "true",
		"aws.credentials.provider": "software.amazon.awssdk.auth.credentials.EnvironmentVariableCredentialsProvider",
	} {
		cmd.Args = append(cmd.Args, fmt.Sprintf("-Dspark.hadoop.fs.s3a.%s=%s", key, value))
	}
}
