package config

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/goccy/go-yaml/ast"

	"github.com/pegasuskv/pegasus/internal/basics/yamltext"
)

// S3Bucket is a bucket with a server and credentials of its own. It inherits no setting, so that no key
// can reach another bucket's server.
type S3Bucket struct {
	Name     string `key:"name"`     // in s3:// URLs
	Bucket   string `key:"bucket"`   // at the server; "" = Name
	Settings S3     `key:"settings"` // written beside the name, and without Buckets
}

const bucketsKind = "buckets"

// No error about buckets repeats a value: it may be a secret in the wrong place.
var errBuckets = errors.New("want a list such as [{name: vault, endpoint: URL, credentials_file: FILE}]")

// fields lists the keys of an entry, which are all text.
func (b *S3Bucket) fields() []Field {
	fields := slices.DeleteFunc(Fields(b), func(f Field) bool { return f.Kind == bucketsKind })
	for i := range fields {
		fields[i].Key = strings.TrimPrefix(fields[i].Key, "settings.")
	}
	return fields
}

// bucketsText writes a list as one line of YAML.
func bucketsText(buckets []S3Bucket, value func(Field) string) string {
	if len(buckets) == 0 {
		return ""
	}
	var entries []string
	unset := (&S3Bucket{Settings: defaultS3()}).fields()
	for _, b := range buckets {
		var pairs []string
		for i, f := range b.fields() {
			if f.Value() != unset[i].Value() {
				pairs = append(pairs, fmt.Sprintf("%s: %q", f.Key, value(f)))
			}
		}
		entries = append(entries, "{"+strings.Join(pairs, ", ")+"}")
	}
	return "[" + strings.Join(entries, ", ") + "]"
}

// decodeBuckets takes what readBuckets has made of a file, or the text of a variable or flag.
func decodeBuckets(given any) ([]S3Bucket, error) {
	switch v := given.(type) {
	case []S3Bucket:
		return v, nil
	case string:
		if strings.TrimSpace(v) == "" {
			return []S3Bucket{}, nil
		}
		if doc, err := yamltext.Parse([]byte(v)); err == nil && len(doc.Docs) == 1 {
			return readBuckets(doc.Docs[0].Body)
		}
	}
	return nil, errBuckets
}

func readBuckets(node ast.Node) ([]S3Bucket, error) {
	list, ok := node.(*ast.SequenceNode)
	if !ok {
		return nil, errBuckets
	}
	buckets := make([]S3Bucket, len(list.Values))
	for i, entry := range list.Values {
		if err := buckets[i].read(entry); err != nil {
			return nil, fmt.Errorf("entry %d: %w", i+1, err)
		}
	}
	return buckets, nil
}

// keyStart leaves out the value of a key that lacks the space after its colon.
var keyStart = regexp.MustCompile(`^\w*`)

func (b *S3Bucket) read(node ast.Node) error {
	mapping, ok := node.(ast.MapNode)
	if !ok {
		return errBuckets
	}
	b.Settings = defaultS3()
	fields := b.fields()
	for it := mapping.MapRange(); it.Next(); {
		key := strings.ToLower(it.Key().GetToken().Value)
		i := slices.Index(names(fields), key)
		if i < 0 {
			return fmt.Errorf("unknown key at %q: write KEY: VALUE with %s", keyStart.FindString(key), strings.Join(names(fields), ", "))
		}
		value, err := valueOf(fields[i], it.Value())
		if text, ok := value.(string); ok {
			fields[i].value.SetString(text)
		} else if err != nil || value != nil {
			return fmt.Errorf("%s: want text, without a tag", key)
		}
	}
	return nil
}

var bucketName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{1,253}[A-Za-z0-9]$`)

func checkBuckets(found *complaints, section string, buckets []S3Bucket) {
	const onlyName = "give only a bucket's name, without s3:// or a path"
	for i, b := range buckets {
		entry := fmt.Sprintf("%s.buckets[%d]", section, i)
		if !bucketName.MatchString(b.Name) {
			found.add(entry+".name", onlyName)
		} else if slices.ContainsFunc(buckets[:i], func(o S3Bucket) bool { return o.Name == b.Name }) {
			found.add(entry+".name", "%s is listed twice: choose another name for URLs, and add bucket: %[1]s", b.Name)
		}
		if b.Bucket != "" && !bucketName.MatchString(b.Bucket) {
			found.add(entry+".bucket", onlyName)
		}
		if b.Settings.CredentialsFile == "" && b.Settings.Profile == "" {
			found.add(entry+".credentials_file", "set it or profile: a listed bucket does not use the credentials of the others")
		}
		for _, f := range b.fields() {
			f.Key = entry + "." + f.Key
			found.checkOneOf(f)
		}
		b.Settings.check(found, entry)
	}
}
