package s3

import (
	"strings"
	"testing"
)

func TestURLs(t *testing.T) {
	for url, want := range map[string]string{
		"s3://bucket/a/b": "s3://bucket/a/b", "s3://my.bucket/a//b/": "s3://my.bucket/a/b", "s3://bucket/../a/./b": "s3://bucket/a/b",
	} {
		if f, err := parseURL(url, Make); err != nil || f.String() != want {
			t.Errorf("%s: %v, %v", url, f, err)
		}
	}
	for url, want := range map[string]string{
		"s3://":                              "no valid bucket",
		"s3:///a":                            "no valid bucket",
		"s3://my bucket/a":                   "no valid bucket",
		"s3://bucket":                        "name a folder",
		"s3://bucket/a/..":                   "name a folder",
		"s3://bucket/%61":                    "must not contain",
		"s3://b--use1-az4--x-s3/a":           "directory buckets",
		"s3://minio:9000/bucket/a":           "s3.endpoint",
		"s3://KEY:SECRET@bucket/a":           "no credentials",
		"s3://KEY:SECRET/SECRET@bucket/a":    "no credentials",
		"s3://bucket/a?secret-key=SECRET":    "no query",
		"s3a://KEY:SECRET/SECRET@bucket/a":   "s3://BUCKET/PATH",
		"s3a://bucket/a?secret-key=SECRET/a": "s3://BUCKET/PATH",
	} {
		if err := CheckURL(url); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%s: got %v, want %q", url, err, want)
		}
	}
}

func TestPartsSufficeForALargeExport(t *testing.T) {
	var total int64
	for number := range defaultLayout.maxParts {
		if size := defaultLayout.partBytes(number + 1); size < 5<<20 || size > maxPartBytes {
			t.Fatalf("part %d has %d bytes", number+1, size)
		} else {
			total += int64(size)
		}
	}
	if total < 860<<30 {
		t.Errorf("an object can have %d GiB", total>>30)
	}
}
