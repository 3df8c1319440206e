package s3

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
)

// Expiry says when a lifecycle rule deletes a file. Its times are by the server's clock.
type Expiry struct {
	Stored       time.Time
	At           time.Time // zero if no rule applies
	Bucket, Rule string
}

var (
	expiryDate = regexp.MustCompile(`expiry-date="([^"]*)"`)
	expiryRule = regexp.MustCompile(`rule-id="([^"]*)"`)
)

// ExpiryOf reads a file's x-amz-expiration, which needs no permission for the bucket's settings.
func (s *Store) ExpiryOf(ctx context.Context, name string) (Expiry, error) {
	out, err := s.metadata(ctx, name)
	if err != nil {
		return Expiry{}, err
	}
	e, header := Expiry{Stored: aws.ToTime(out.LastModified), Bucket: s.bucket}, aws.ToString(out.Expiration)
	if rule := expiryRule.FindStringSubmatch(header); rule != nil {
		if e.Rule, err = url.PathUnescape(rule[1]); err != nil {
			e.Rule = rule[1]
		}
	}
	if date := expiryDate.FindStringSubmatch(header); date != nil {
		if e.At, err = http.ParseTime(date[1]); err != nil {
			return e, fmt.Errorf("%s expires by the lifecycle rule %q at the invalid time %.80q: remove the rule", s.address(name), e.Rule, date[1])
		}
	}
	return e, nil
}
