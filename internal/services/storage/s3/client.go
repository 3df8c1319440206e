package s3

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/logging"
)

// Options say which server to use, and as whom. The SDK's variables and files supply what is empty.
type Options struct {
	// Bucket makes a client for only the bucket that has this name at the server, whatever URLs call it.
	// The SDK's variables then supply nothing (O8).
	Bucket string

	Endpoint string // URL of the server; "" for Amazon S3
	Region   string // default us-east-1
	// PathStyle puts the bucket in the path instead of the host name. nil: only with an endpoint.
	PathStyle *bool
	CAFile    string // PEM
	// CredentialsFile and Profile select keys in the format of the AWS CLI. If either is set, the
	// variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are ignored.
	CredentialsFile, Profile string
	// Encryption is "", AES256 or aws:kms. KMSKey goes with the last.
	Encryption, KMSKey string

	// CallTimeout is how long a request may move no byte. Default 30 s.
	CallTimeout time.Duration
	// RetryFor is how long a failing request is repeated. Default 2 minutes. One that the server
	// throttles is repeated for throttledFactor times as long.
	RetryFor time.Duration
}

const (
	defaultRegion = "us-east-1"
	// idleConnections covers the concurrent requests of a node's jobs, to spare them TLS handshakes.
	idleConnections = 64
)

// Client holds the credentials and connections that stores share. It is safe for concurrent use.
type Client struct {
	opts   Options
	layout layout

	// What the server has turned out to be, or to need.
	google, equalParts atomic.Bool

	mu      sync.Mutex // guards session
	session *session
}

// session is the SDK's configuration as it was read at one time.
type session struct {
	*sdk.Client
	credentials aws.CredentialsProvider
	region      string
	endpoint    string
}

// NewClient reads and contacts nothing until the client is used.
func NewClient(opts Options) *Client {
	opts.CallTimeout = cmp.Or(opts.CallTimeout, 30*time.Second)
	opts.RetryFor = cmp.Or(opts.RetryFor, 2*time.Minute)
	return &Client{opts: opts, layout: defaultLayout}
}

// Endpoint returns the URL of the server, wherever it was configured, or "" for Amazon S3.
func (c *Client) Endpoint(ctx context.Context) (string, error) {
	s, err := c.current(ctx)
	if err != nil {
		return "", err
	}
	return s.endpoint, nil
}

func (c *Client) current(ctx context.Context) (_ *session, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.session == nil {
		c.session, err = c.load(ctx)
	}
	return c.session, err
}

// forget makes the next request read the configuration again. The SDK reads a credentials file only
// once, and would never see rotated keys.
func (c *Client) forget(s *session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.session == s {
		c.session = nil
	}
}

func (c *Client) load(ctx context.Context) (*session, error) {
	o := c.opts
	options := []func(*config.LoadOptions) error{
		config.WithRegion(o.Region),
		config.WithSharedConfigProfile(o.Profile),
		config.WithLogger(logging.Nop{}),
		// Callers share one request for credentials, which none of their contexts ends.
		config.WithHTTPClient(awshttp.NewBuildableClient().WithTimeout(o.CallTimeout)),
	}
	if o.CredentialsFile != "" {
		if _, err := os.ReadFile(o.CredentialsFile); err != nil { // the SDK would silently go on to other sources
			return nil, misconfigured("read s3.credentials_file: %v", err)
		}
		options = append(options, config.WithSharedCredentialsFiles([]string{o.CredentialsFile}),
			config.WithSharedConfigProfile(cmp.Or(o.Profile, os.Getenv("AWS_PROFILE"), "default")))
	}
	if o.Bucket != "" {
		options = append(options, config.WithSharedConfigProfile(cmp.Or(o.Profile, "default")))
		if o.CredentialsFile != "" {
			options = append(options, config.WithSharedConfigFiles([]string{}))
		}
	}
	cfg, err := config.LoadDefaultConfig(ctx, options...)
	if missing, ok := errors.AsType[config.SharedConfigProfileNotExistError](err); ok {
		return nil, misconfigured("the AWS profile [%s] is not in %s: add it, or correct s3.profile",
			missing.Profile, cmp.Or(o.CredentialsFile, "~/.aws/credentials or ~/.aws/config"))
	}
	if err != nil {
		return nil, misconfigured("read the AWS configuration: %v", err)
	}
	transport, err := o.transport(cfg.HTTPClient.(*awshttp.BuildableClient))
	if err != nil {
		return nil, err
	}
	s := &session{credentials: cfg.Credentials, region: cmp.Or(cfg.Region, defaultRegion)}
	if o.Bucket != "" {
		if s.endpoint, s.region, err = o.separate(cfg); err != nil {
			return nil, err
		}
	}
	s.Client = sdk.NewFromConfig(cfg, func(so *sdk.Options) {
		if o.Bucket == "" {
			s.endpoint = cmp.Or(o.Endpoint, aws.ToString(so.BaseEndpoint))
		}
		so.BaseEndpoint = nil
		if s.endpoint != "" {
			so.BaseEndpoint, so.UsePathStyle = &s.endpoint, true
		}
		if o.PathStyle != nil {
			so.UsePathStyle = *o.PathStyle
		}
		so.Region, so.HTTPClient = s.region, c.recognizing(watched{transport, o.CallTimeout})
		so.HTTPSignerV4 = unsignedEncoding{so.HTTPSignerV4}
		so.Retryer, so.RetryMaxAttempts = aws.NopRetryer{}, 0
		// Pins expire by the nodes' clocks, so a wrong one is reported rather than hidden.
		so.DisableClockSkewCorrection = true
		// Some servers mishandle the SDK's own checksums. Content-MD5 works with all.
		so.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
		so.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
		so.ContinueHeaderThresholdBytes = -1 // it costs a round trip per part
	})
	return s, nil
}

// transport derives the client for S3 from that for credentials, which keeps the system's CAs.
func (o Options) transport(base *awshttp.BuildableClient) (aws.HTTPClient, error) {
	var roots *x509.CertPool
	if o.CAFile != "" {
		pem, err := os.ReadFile(o.CAFile)
		if err != nil {
			return nil, misconfigured("read s3.ca_file: %v", err)
		}
		if roots = x509.NewCertPool(); !roots.AppendCertsFromPEM(pem) {
			return nil, misconfigured("s3.ca_file: %s has no certificate in PEM format", o.CAFile)
		}
	}
	return base.WithTimeout(0).WithTransportOptions(func(t *http.Transport) {
		t.MaxIdleConnsPerHost = idleConnections
		// A stalled HTTP/2 connection would take every retry with it.
		t.Protocols = new(http.Protocols)
		t.Protocols.SetHTTP1(true)
		if roots != nil || o.Bucket != "" { // not $AWS_CA_BUNDLE
			t.TLSClientConfig.RootCAs = roots
		}
	}), nil
}

// errNoCredentials may pass, when the service that issues them comes back.
var errNoCredentials = errors.New("no S3 credentials were found")

// keys returns the credentials that the next request is signed with.
func (s *session) keys(ctx context.Context) (aws.Credentials, error) {
	const remedy = "set s3.credentials_file, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
	if s.credentials == nil {
		return aws.Credentials{}, fmt.Errorf("%w: %s", errNoCredentials, remedy)
	}
	keys, err := s.credentials.Retrieve(ctx)
	if _, ok := errors.AsType[*processcreds.ProviderError](err); ok { // O6: it may quote the output
		return keys, fmt.Errorf("%w: the profile's credential_process failed: run it by hand to see why", errNoCredentials)
	}
	if err != nil {
		return keys, fmt.Errorf("%w: %s (%v)", errNoCredentials, remedy, err)
	}
	return keys, nil
}

// server names the server in messages.
func (s *session) server() string { return cmp.Or(s.endpoint, "Amazon S3") }
