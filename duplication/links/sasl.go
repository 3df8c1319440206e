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
	Mechanism Mechanism `yaml:"mechanism" json:"mechanism"`

	// For PLAIN and SCRAM.
	User     string `yaml:"user" json:"user,omitempty"`
	Password Secret `yaml:"password" json:"password,omitzero"`

	// For GSSAPI. A Principal without @REALM is in the default realm.
	Principal    string `yaml:"principal" json:"principal,omitempty"`
	KeytabFile   string `yaml:"keytab_file" json:"keytab_file,omitempty"`
	Krb5ConfFile string `yaml:"krb5_conf_file" json:"krb5_conf_file,omitempty"` // see Krb5Conf
	ServiceName  string `yaml:"service_name" json:"service_name,omitempty"`     // see Service

	// For OAUTHBEARER: either Token, which something else keeps fresh, or TokenURL and what follows it.
	Token        Secret `yaml:"token" json:"token,omitzero"`
	TokenURL     string `yaml:"token_url" json:"token_url,omitempty"`
	TokenCAFile  string `yaml:"token_ca_file" json:"token_ca_file,omitempty"` // "" = the system's CAs
	ClientID     string `yaml:"client_id" json:"client_id,omitempty"`
	ClientSecret Secret `yaml:"client_secret" json:"client_secret,omitzero"`
	Scope        string `yaml:"scope" json:"scope,omitempty"`
	// Extensions accompany either kind of token: NAME=VALUE, separated by commas.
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
