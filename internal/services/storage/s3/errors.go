package s3

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// refusal is an error that another attempt would not change. kind is its meaning in package blob.
type refusal struct {
	kind error
	text string
}

func (r *refusal) Error() string { return r.text }
func (r *refusal) Unwrap() error { return r.kind }

// refuse begins the text with the kind, because nodes report their errors as text.
func refuse(kind error, format string, args ...any) error {
	return &refusal{kind, kind.Error() + ": " + fmt.Sprintf(format, args...)}
}

// final makes a refusal of an error.
func final(err error) error { return &refusal{err, err.Error()} }

// misconfigured is a refusal that takes a change of the configuration. Jobs treat it as a denial.
func misconfigured(format string, args ...any) error {
	return refuse(fs.ErrPermission, format, args...)
}

// The kinds of fs.ErrNotExist that are about a whole folder.
var (
	ErrNoBucket error = errcode.With(errcode.NoBucket, &refusal{fs.ErrNotExist, "no such bucket"})
	ErrEmpty    error = &refusal{fs.ErrNotExist, "the bucket has no object with this prefix"}
)

// Answers that this package acts on.
var (
	errCondition = errors.New("the condition of the request does not hold")
	errConflict  = errors.New("another request for the same key was in progress")
	errNoUpload  = errors.New("the multipart upload no longer exists")
	errRange     = errors.New("the range is outside the object")
	errKeys      = fmt.Errorf("%w", fs.ErrPermission) // the server does not accept the credentials
	errExpired   = errors.New("the S3 credentials have expired: renew them")
	errThrottled = errors.New("the server asks to slow down")
	errNoAnswer  = errors.New("no answer")
)

// answer is a server's error response.
type answer struct {
	status        int
	code, message string
	header        http.Header
}

func answerOf(err error) (a answer) {
	if r, ok := errors.AsType[*smithyhttp.ResponseError](err); ok && r.Response != nil && r.Response.Response != nil {
		a.status, a.header = r.Response.StatusCode, r.Response.Header
	}
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		a.code, a.message = api.ErrorCode(), api.ErrorMessage()
	}
	return a
}

func (a answer) String() string {
	return strings.TrimSuffix(fmt.Sprintf("%d %.80s: %.300q", a.status, a.code, a.message), `: ""`)
}

// explain turns an error of the SDK into one that names the cause and the remedy. action is the
// permission that the request needs. The result is a refusal unless another attempt may help.
func (s *session) explain(err error, bucket, action string) error {
	if _, ok := errors.AsType[*smithy.OperationError](err); !ok {
		return err
	}
	a := answerOf(err)
	if a.status == 0 {
		return s.explainSilence(err)
	}
	if known := s.explainCode(a, bucket); known != nil {
		return known
	}
	_, cut := errors.AsType[cutAnswer](err)
	switch {
	case a.status == http.StatusPreconditionFailed:
		return final(errCondition)
	case a.status == http.StatusRequestedRangeNotSatisfiable:
		return final(errRange)
	case a.status == http.StatusConflict:
		return errConflict
	case cut, a.status < http.StatusMultipleChoices: // the error's code is lost, or a success holds an error
		return fmt.Errorf("read the answer of %s: %v", s.server(), errors.Unwrap(err))
	case a.status == http.StatusInsufficientStorage:
		return refuse(blob.ErrFull, "%v", a)
	case a.status == http.StatusForbidden:
		return refuse(fs.ErrPermission, "these credentials need %s in bucket %s (%v)", action, bucket, a)
	case a.status == http.StatusTooManyRequests:
		return fmt.Errorf("%w (%v)", errThrottled, a)
	case a.status == http.StatusRequestTimeout, a.status >= http.StatusInternalServerError && a.status != http.StatusNotImplemented:
		return fmt.Errorf("%s answered %v", s.server(), a)
	}
	return refuse(errors.ErrUnsupported, "%s refused the request (%v): check s3.endpoint, s3.addressing_style and s3.encryption", s.server(), a)
}

// explainCode returns nil for a code that says no more than its status.
func (s *session) explainCode(a answer, bucket string) error {
	switch a.code {
	case "InvalidRequest", "InvalidBucketState", "ObjectLockConfigurationNotFoundError":
		if strings.Contains(strings.ReplaceAll(a.message, " ", ""), "ObjectLock") {
			return refuse(ErrNoLocks, "bucket %s cannot lock objects: enable Object Lock, or use a bucket that has it (%v)", bucket, a)
		}
	case "NoSuchKey", "NoSuchVersion":
		return final(fs.ErrNotExist)
	case "PreconditionFailed": // the completion of an upload may report it with status 200
		return final(errCondition)
	case "ConditionalRequestConflict":
		return errConflict
	case "NoSuchUpload":
		return final(errNoUpload)
	case "NoSuchBucket":
		return refuse(ErrNoBucket, "%s does not exist at %s: create it, or correct the URL or s3.endpoint", bucket, s.server())
	case "PermanentRedirect", "MovedPermanently", "AuthorizationHeaderMalformed", "IllegalLocationConstraintException", "InvalidRegion":
		return misconfigured("bucket %s is not in region %s: set s3.region to %s (%v)", bucket, s.region,
			cmp.Or(a.header.Get("X-Amz-Bucket-Region"), "the bucket's region"), a)
	case "InvalidAccessKeyId", "InvalidToken", "InvalidTokenId":
		return refuse(errKeys, "%s does not know the access key or its session token: correct the credentials, or s3.endpoint (%s)", s.server(), a.code)
	case "SignatureDoesNotMatch":
		return refuse(errKeys, "the secret key does not match the access key at %s: correct the credentials (%s)", s.server(), a.code)
	case "ExpiredToken", "TokenRefreshRequired":
		return errExpired
	case "RequestTimeTooSkewed":
		return misconfigured("this machine's clock differs from that of %s%s: synchronize both with NTP (%s)", s.server(), skewOf(a.header), a.code)
	case "QuotaExceeded", "XMinioAdminBucketQuotaExceeded":
		return refuse(blob.ErrFull, "%v", a)
	case "InvalidObjectState":
		return ErrArchived
	case "SlowDown", "SlowDownRead", "SlowDownWrite", "KMS.ThrottlingException":
		return fmt.Errorf("%w (%d %s)", errThrottled, a.status, a.code)
	case "BadDigest", "XAmzContentSHA256Mismatch", "IncompleteBody", "RequestTimeout":
		return fmt.Errorf("the request did not reach %s intact (%v)", s.server(), a)
	}
	return nil
}

// ErrArchived is the kind of errors.ErrUnsupported for an object in an archive tier (O5).
var ErrArchived = refuse(errors.ErrUnsupported, "it is in an archive storage class, and cannot be read: "+
	"restore it in S3, and exclude this folder from lifecycle transitions to Glacier")

func skewOf(header http.Header) string {
	theirs, err := http.ParseTime(header.Get("Date"))
	if err != nil {
		return ""
	}
	return " by " + time.Since(theirs).Abs().Round(time.Second).String()
}

// explainSilence explains a request that got no response.
func (s *session) explainSilence(err error) error {
	if untrusted, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return misconfigured("the certificate of %s is not trusted: check s3.ca_file and s3.endpoint (%v)", s.server(), untrusted.Err)
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return misconfigured("%s does not use TLS: begin s3.endpoint with http://", s.server())
	}
	if sending, ok := errors.AsType[*url.Error](err); ok {
		err = sending.Err
	}
	// Not wrapped: an error of a socket or a timer must not pass for one of the file or the caller.
	return fmt.Errorf("%w from %s: %v", errNoAnswer, s.server(), err)
}
