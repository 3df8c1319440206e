package s3

// This file has what other servers than Amazon S3 and MinIO need.

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// unsignedEncoding sends Accept-Encoding without signing it. Google Cloud Storage and some proxies
// change that header before the signature is checked.
type unsignedEncoding struct{ sdk.HTTPSignerV4 }

func (s unsignedEncoding) SignHTTP(
	ctx context.Context, keys aws.Credentials, r *http.Request, hash, service, region string, at time.Time, opts ...func(*v4.SignerOptions),
) error {
	r.Header.Del("Accept-Encoding")
	defer r.Header.Set("Accept-Encoding", "identity")
	return s.HTTPSignerV4.SignHTTP(ctx, keys, r, hash, service, region, at, opts...)
}

// recognizing notes whether the answers are those of Google Cloud Storage, under any host name.
func (c *Client) recognizing(next aws.HTTPClient) aws.HTTPClient {
	return smithyhttp.ClientDoFunc(func(r *http.Request) (*http.Response, error) {
		answer, err := next.Do(r)
		if err == nil && answer.Header.Get("X-Guploader-Uploadid") != "" {
			c.google.Store(true)
		}
		return answer, err
	})
}

// errGoogle lets a restore go on without its pin, as on any read-only storage.
var errGoogle = refuse(errReadOnly, "Google Cloud Storage has no conditional multipart "+
	"uploads, so concurrent writers could overwrite each other's files: write to another storage")

// withMD5 replaces the CRC32 that the SDK adds where S3 requires a checksum. Not every server knows that.
var withMD5 = sdk.WithAPIOptions(func(stack *middleware.Stack) error {
	_, err := stack.Finalize.Remove("AWSChecksum:ComputeInputPayloadChecksum")
	return errors.Join(err, smithyhttp.AddContentChecksumMiddleware(stack))
})
