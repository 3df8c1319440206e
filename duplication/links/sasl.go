package links

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

// The SASL mechanisms.
const (
	Plain       Mechanism = "PLAIN"
	ScramSHA256 Mechanism = "SCRAM-SHA-256"
	ScramSHA512 Mechanism = "SCRAM-SHA-512"
	GSSAPI      Mechanism = "GSSAPI"
	OAuthBearer Mechanism = "OAUTHBEARER"
)

// SASL is how to log in. The zero value is no login. A field that names a file, a variable or a URL
// must be listed by Kafka.References.
type SASL struct {
	// `PLAIN`, `SCRAM-SHA-256`, `SCRAM-SHA-512`, `GSSAPI` (Kerberos) or `OAUTHBEARER`. `PLAIN` and `OAUTHBEARER` need
	// `tls`. Required.
	Mechanism Mechanism `yaml:"mechanism" json:"mechanism"`

	// The user, for `PLAIN` and SCRAM.
	User string `yaml:"user" json:"user,omitempty"`
	// The password, for `PLAIN` and SCRAM.
	Password Secret `yaml:"password" json:"password,omitzero"`

	// The principal, for `GSSAPI`. Without `@REALM`, it is in the default realm.
	Principal string `yaml:"principal" json:"principal,omitempty"`
	// The keytab of `principal`.
	KeytabFile string `yaml:"keytab_file" json:"keytab_file,omitempty"`
	// The file that lists the Kerberos realms and their KDCs. Default: `/etc/krb5.conf`.
	Krb5ConfFile string `yaml:"krb5_conf_file" json:"krb5_conf_file,omitempty"`
	// The first part of the brokers' principals, `SERVICE_NAME/HOST`. Default: `kafka`.
	ServiceName string `yaml:"service_name" json:"service_name,omitempty"`

	// An access token for `OAUTHBEARER`, which another program keeps fresh. Replace its file by renaming a new one
	// over it.
	Token Secret `yaml:"token" json:"token,omitzero"`
	// In place of `token`: an `https` endpoint from which nodes get tokens with the client credentials grant. Nodes
	// honour `HTTPS_PROXY`, and follow no redirects.
	TokenURL string `yaml:"token_url" json:"token_url,omitempty"`
	// A PEM file with the CAs of `token_url`. Default: the operating system's CAs.
	TokenCAFile string `yaml:"token_ca_file" json:"token_ca_file,omitempty"`
	// The client's id at `token_url`.
	ClientID string `yaml:"client_id" json:"client_id,omitempty"`
	// The client's secret at `token_url`, which is sent with HTTP Basic authentication.
	ClientSecret Secret `yaml:"client_secret" json:"client_secret,omitzero"`
	// The scopes to request from `token_url`, separated by spaces.
	Scope string `yaml:"scope" json:"scope,omitempty"`
	// SASL extensions for `OAUTHBEARER`, as `"NAME=VALUE,NAME=VALUE"`.
	Extensions string `yaml:"extensions" json:"extensions,omitempty"`
}

// Krb5Conf is the Kerberos configuration file of a GSSAPI login.
func (s SASL) Krb5Conf() string { return cmp.Or(s.Krb5ConfFile, "/etc/krb5.conf") }

// Service is the first component of the brokers' Kerberos principals.
func (s SASL) Service() string { return cmp.Or(s.ServiceName, "kafka") }

var extensionForm = regexp.MustCompile(`^([A-Za-z]+) *= *([!-~]+)$`)

// ExtensionList returns Extensions as NAME=VALUE pairs that are valid in a SASL message.
func (s SASL) ExtensionList() (pairs []string, err error) {
	if s.Extensions == "" {
		return nil, nil
	}
	for pair := range strings.SplitSeq(s.Extensions, ",") {
		m := extensionForm.FindStringSubmatch(strings.TrimSpace(pair))
		if m == nil || m[1] == "auth" {
			return nil, fmt.Errorf("entry %d is not NAME=VALUE: a name has only letters and is not auth, "+
				"a value has no spaces, and commas separate the entries", len(pairs)+1)
		}
		pairs = append(pairs, m[1]+"="+m[2])
	}
	return pairs, nil
}

// NeedsVersion2 reports whether k has settings that nodes of cluster version 1 do not know. Those
// refuse the whole configuration, which stops the link.
func (k Kafka) NeedsVersion2() bool {
	return k.TLS.SystemRoots || k.SASL.Mechanism == GSSAPI || k.SASL.Mechanism == OAuthBearer
}
