package services

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// The static keys of a MinIO, and the bucket and region that it starts with.
const (
	S3AccessKey = "pegasus-test"
	S3SecretKey = "pegasus-test-secret"
	S3Bucket    = "backups"
	S3Region    = "us-east-1"
)

// MinIOOptions say where a MinIO keeps its objects and its log.
type MinIOOptions struct {
	Dir string

	detached bool
}

// MinIO is an S3 server with one disk.
type MinIO struct {
	Server   *Daemon
	Endpoint string // http://127.0.0.1:PORT
	// CredentialsFile has the static keys as its default profile.
	CredentialsFile string
}

// StartMinIO returns once S3Bucket exists.
func StartMinIO(ctx context.Context, opts MinIOOptions) (*MinIO, error) {
	program, err := findMinIO(ctx)
	if err != nil {
		return nil, err
	}
	ports, err := freePorts(1)
	if err != nil {
		return nil, err
	}
	m := &MinIO{Endpoint: "http://" + loopback(ports[0]), CredentialsFile: filepath.Join(opts.Dir, "credentials")}
	data := filepath.Join(opts.Dir, "data")
	if err := errors.Join(os.MkdirAll(data, 0o755), WriteS3Credentials(m.CredentialsFile, S3AccessKey, S3SecretKey, "")); err != nil {
		return nil, err
	}
	m.Server = &Daemon{Name: "MinIO", Log: filepath.Join(opts.Dir, "minio.log"), detached: opts.detached, command: []string{
		"env", "MINIO_ROOT_USER=" + S3AccessKey, "MINIO_ROOT_PASSWORD=" + S3SecretKey, "MINIO_SITE_REGION=" + S3Region,
		"MINIO_UPDATE=off", "MINIO_BROWSER=off",
		"MINIO_CI_CD=on", // allows the root disk
		"MINIO_KMS_SECRET_KEY=pegasus:" + base64.StdEncoding.EncodeToString(make([]byte, 32)),
		program, "server", "--quiet", "--address", loopback(ports[0]), "--certs-dir", filepath.Join(opts.Dir, "certs"), data,
	}}
	err = launch(ctx, func(ctx context.Context) error {
		if err := m.Ready(ctx); err != nil {
			return err
		}
		_, err := m.Client().CreateBucket(ctx, &s3.CreateBucketInput{Bucket: new(S3Bucket)})
		return err
	}, m.Server)
	return m, err
}

// RunMinIO is RunHDFS for a MinIO.
func RunMinIO(tb testing.TB) *MinIO {
	tb.Helper()
	return run(tb, func(ctx context.Context) (*MinIO, error) { return StartMinIO(ctx, MinIOOptions{Dir: tb.TempDir()}) })
}

// Ready waits until the server takes writes.
func (m *MinIO) Ready(ctx context.Context) error {
	err := poll(ctx, func() error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, m.Endpoint+"/minio/health/cluster", nil)
		if err != nil {
			return err
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return errors.New(response.Status)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("MinIO does not start: %w\n%s", err, m.Server.Tail(2000))
	}
	return nil
}

// Client has the static keys, and looks for no others.
func (m *MinIO) Client() *s3.Client {
	return s3.New(s3.Options{
		BaseEndpoint: &m.Endpoint, Region: S3Region, UsePathStyle: true,
		Credentials: credentials.NewStaticCredentialsProvider(S3AccessKey, S3SecretKey, ""),
	})
}

// CreateLockingBucket creates a bucket with Object Lock.
func (m *MinIO) CreateLockingBucket(ctx context.Context, name string) error {
	_, err := m.Client().CreateBucket(ctx, &s3.CreateBucketInput{Bucket: &name, ObjectLockEnabledForBucket: new(true)})
	return err
}

// WriteLimitedCredentials writes a credentials file with temporary keys, which a policy restricts.
func (m *MinIO) WriteLimitedCredentials(ctx context.Context, file, policy string) error {
	client := sts.New(sts.Options{BaseEndpoint: &m.Endpoint, Region: S3Region, Credentials: m.Client().Options().Credentials})
	out, err := client.AssumeRole(ctx, &sts.AssumeRoleInput{RoleArn: new("arn:minio:iam:::role/unused"), RoleSessionName: new("test"), Policy: &policy})
	if err != nil {
		return err
	}
	return WriteS3Credentials(file, *out.Credentials.AccessKeyId, *out.Credentials.SecretAccessKey, *out.Credentials.SessionToken)
}

// Env returns the variables with which commands reach the server.
func (m *MinIO) Env() []string {
	return []string{
		"AWS_ENDPOINT_URL=" + m.Endpoint, "AWS_REGION=" + S3Region, "AWS_EC2_METADATA_DISABLED=true",
		"AWS_ACCESS_KEY_ID=" + S3AccessKey, "AWS_SECRET_ACCESS_KEY=" + S3SecretKey,
	}
}

// SetEnv sets those variables in this process.
func (m *MinIO) SetEnv() (err error) {
	for _, variable := range m.Env() {
		name, value, _ := strings.Cut(variable, "=")
		err = errors.Join(err, os.Setenv(name, value))
	}
	return err
}

// Close kills the server.
func (m *MinIO) Close() error { return m.Server.Kill() }

func (m *MinIO) daemons() []*Daemon { return []*Daemon{m.Server} }

// WriteS3Credentials atomically replaces a credentials file. token may be empty.
func WriteS3Credentials(file, accessKey, secretKey, token string) error {
	text := fmt.Sprintf("[default]\naws_access_key_id = %s\naws_secret_access_key = %s\n", accessKey, secretKey)
	if token != "" {
		text += "aws_session_token = " + token + "\n"
	}
	return cmp.Or(os.WriteFile(file+".new", []byte(text), 0o600), os.Rename(file+".new", file))
}

func findMinIO(ctx context.Context) (string, error) {
	if root, err := harness.SourceDir(ctx); err == nil {
		if program, err := exec.LookPath(filepath.Join(root, ".cache", "deploy-tools", "bin", "minio")); err == nil {
			return program, nil
		}
	}
	program, err := exec.LookPath("minio")
	if err != nil {
		return "", errors.New("MinIO is not installed: run make release-tools, or put minio on the PATH")
	}
	return program, nil
}

// IsolateFromAWS keeps this process and its children from the user's AWS account, and from the
// metadata service of a cloud machine. TestMain calls it.
func IsolateFromAWS() {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			os.Unsetenv(name)
		}
	}
	os.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	os.Setenv("AWS_CONFIG_FILE", os.DevNull)
	os.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
}
