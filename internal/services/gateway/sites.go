package gateway

import (
	"crypto/tls"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

// sitesOf returns the clusters of a client: its sites, or its only one.
func sitesOf(o *client.Options) []client.Site {
	if len(o.Sites) > 0 {
		return slices.Clone(o.Sites)
	}
	return []client.Site{{Metas: o.Metas, TLS: o.TLS}}
}

// Secured reports whether Redis clients must present tokens.
func Secured(o *client.Options) bool { return sitesOf(o)[0].TLS != nil }

// withTokens returns the options of a client that presents only what a Redis client has given as its
// password (R5). With several sites that is one token for all, or SITE=TOKEN for each, separated by commas.
func withTokens(o client.Options, password string) (client.Options, error) {
	sites := sitesOf(&o)
	if len(o.Sites) == 0 {
		if !access.IsSecret(password) { // an empty one would get the roles of the gateway's network
			return o, errNoToken
		}
		o.TLS, o.Token = withoutCertificate(o.TLS), constant(password)
		return o, nil
	}
	tokens, form := map[string]string{}, []string{}
	for part := range strings.SplitSeq(password, ",") {
		site, token, _ := strings.Cut(part, "=")
		tokens[site] = token
	}
	for i, s := range sites {
		if access.IsSecret(password) {
			tokens[s.Name] = password
		}
		form = append(form, s.Name+"=TOKEN")
		sites[i].TLS, sites[i].Token = withoutCertificate(s.TLS), constant(tokens[s.Name])
	}
	if slices.ContainsFunc(sites, func(s client.Site) bool { return !access.IsSecret(tokens[s.Name]) }) {
		return o, redisError("WRONGPASS the password must be one token for all sites, or have a complete token for each of these contexts: " + strings.Join(form, ","))
	}
	o.Sites = sites
	return o, nil
}

func constant(token string) func() (string, error) {
	return func() (string, error) { return token, nil }
}

func withoutCertificate(read func() (*tls.Config, error)) func() (*tls.Config, error) {
	return func() (*tls.Config, error) {
		config, err := read()
		if err != nil {
			return nil, err
		}
		config = config.Clone()
		config.Certificates, config.GetClientCertificate = nil, nil
		return config, nil
	}
}
