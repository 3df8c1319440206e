package s3

import (
	"cmp"
	"os"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
)

// separate returns the endpoint and region of a client for one bucket. It refuses a profile for which the
// SDK would use the credentials or the server of the other buckets (O8).
func (o Options) separate(cfg aws.Config) (endpoint, region string, _ error) {
	var p config.SharedConfig
	for _, source := range cfg.ConfigSources {
		if shared, ok := source.(config.SharedConfig); ok {
			p = shared
		}
	}
	endpoint = cmp.Or(o.Endpoint, p.BaseEndpoint)
	issued := cmp.Or(p.RoleARN, p.SSOAccountID, p.LoginSession) != "" // by a service that the SDK calls
	switch {
	case issued && os.Getenv("AWS_ENDPOINT_URL") != "":
		return "", "", misconfigured("the AWS profile [%s] would request its credentials from $AWS_ENDPOINT_URL, "+
			"which is the server of other buckets: replace that variable by AWS_ENDPOINT_URL_S3", p.Profile)
	case endpoint != "" && !issued && !p.Credentials.HasKeys() && p.CredentialProcess == "": // the machine's role is next
		return "", "", misconfigured("the AWS profile [%s] has no credentials for %s: add aws_access_key_id and "+
			"aws_secret_access_key", p.Profile, endpoint)
	}
	return endpoint, cmp.Or(o.Region, p.Region, defaultRegion), nil
}
