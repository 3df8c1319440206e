package config

import "net/url"

// S3 says how s3:// URLs are reached, by a node or by the command line. No key holds a secret.
type S3 struct {
	Endpoint        string `key:"endpoint" example:"https://minio.example:9000" desc:"URL of the S3 server. Default: $AWS_ENDPOINT_URL or the profile's endpoint_url, or else Amazon S3."`
	Region          string `key:"region" example:"eu-central-1" desc:"Region of the buckets. Default: $AWS_REGION or the profile's region, or else us-east-1."`
	AddressingStyle string `key:"addressing_style" oneof:"auto path virtual" desc:"Whether requests name the bucket in the path (path style) or in the host name. auto: in the path, except for Amazon S3."`
	CAFile          string `key:"ca_file" example:"/etc/pegasus/s3-ca.crt" desc:"CA of the server's certificate (PEM). Default: the system's CAs."`
	CredentialsFile string `key:"credentials_file" example:"/etc/pegasus/s3.credentials" desc:"File with the access key, in the format of ~/.aws/credentials. It is read again when the server rejects the key. Default: the AWS credential chain of variables, files, web identity and instance role."`
	Profile         string `key:"profile" example:"pegasus" desc:"Profile in the credentials file and in ~/.aws/config. Default: $AWS_PROFILE, or else default."`
	Encryption      string `key:"encryption" oneof:"default AES256 aws:kms" desc:"Server-side encryption of new objects. default: that of the bucket."`
	KMSKey          string `key:"kms_key" example:"alias/pegasus" desc:"ID, ARN or alias of the key for the encryption aws:kms. Default: the server's key."`

	Buckets []S3Bucket `key:"buckets" example:"[{name: vault, region: eu-west-1, credentials_file: /etc/pegasus/vault.credentials}]" desc:"Buckets with a server, credentials or CA of their own. An entry has the name that URLs use, bucket if the server knows it by another, and any of the other S3 keys, of which it inherits none. It needs credentials_file or profile."`
}

func defaultS3() S3 { return S3{AddressingStyle: "auto", Encryption: "default"} }

// check complains under the section's name.
func (s S3) check(found *complaints, section string) {
	// The value is not repeated, since it may hold a secret.
	if u, err := url.Parse(s.Endpoint); s.Endpoint != "" &&
		(err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "") {
		found.add(section+".endpoint", "use https://HOST[:PORT] or http://HOST[:PORT], without credentials or a query")
	} else if s.Endpoint != "" && u.Path != "" && u.Path != "/" {
		found.add(section+".endpoint", "remove the path: the bucket and folder belong in the s3:// URL")
	}
	checkBuckets(found, section, s.Buckets)
	if s.KMSKey != "" && s.Encryption != "aws:kms" {
		found.add(section+".kms_key", "has no effect: set %s.encryption to aws:kms", section)
	}
}
