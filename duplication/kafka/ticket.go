package kafka

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/jcmturner/gokrb5/v8/client"
	krbconfig "github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/credentials"
	"github.com/jcmturner/gokrb5/v8/iana/nametype"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/basics/localpath"
)

// ticket is a Kerberos ticket for one broker. It is immutable.
type ticket struct {
	owner  *credentials.Credentials // names only
	ticket messages.Ticket
	key    types.EncryptionKey
}

// requestTicket reads the keytab and krb5.conf, and asks the KDC for a ticket to the broker on a
// host. The library's own cache is not used: it hides lifetimes and never reads the keytab again.
func requestTicket(s links.SASL, host string) (_ ticket, lifetime time.Duration, err error) {
	defer func() {
		if recover() != nil { // the library indexes into replies and files without checking them
			err = fmt.Errorf("log in to Kerberos as %s: the keytab, %s or the KDC's reply is malformed", s.Principal, s.Krb5Conf())
		}
	}()
	c, err := kerberosClient(s)
	if err != nil {
		return ticket{}, 0, err
	}
	defer c.Destroy() // a referral starts a goroutine
	user, realm := c.Credentials.CName(), c.Credentials.Realm()
	granted, err := initialTicket(c)
	if err != nil {
		return ticket{}, 0, fmt.Errorf("log in to Kerberos as %s: %w; check the KDC in %s, and that %s has the principal's current key",
			s.Principal, err, s.Krb5Conf(), s.KeytabFile)
	}
	service, brokerRealm := s.Service()+"/"+host, cmp.Or(c.Config.ResolveRealm(host), realm)
	if brokerRealm != realm {
		granted, err = nextTicket(c, granted, realm, "krbtgt/"+brokerRealm)
	}
	if err == nil {
		granted, err = nextTicket(c, granted, brokerRealm, service)
	}
	if err != nil {
		return ticket{}, 0, fmt.Errorf("get a Kerberos ticket for %s@%s: %w; check service_name, "+
			"and name each broker by the host in its principal", service, brokerRealm, err)
	}
	part := granted.DecryptedEncPart
	t := ticket{credentials.NewFromPrincipalName(user, realm), granted.Ticket, part.Key}
	return t, part.EndTime.Sub(cmp.Or(part.StartTime, part.AuthTime)), nil
}

func initialTicket(c *client.Client) (messages.KDCRepFields, error) {
	request, err := messages.NewASReqForTGT(c.Credentials.Realm(), c.Config, c.Credentials.CName())
	if err != nil {
		return messages.KDCRepFields{}, err
	}
	reply, err := c.ASExchange(c.Credentials.Realm(), request, 0)
	return reply.KDCRepFields, err
}

// nextTicket exchanges a ticket-granting ticket at a realm's KDC.
func nextTicket(c *client.Client, granting messages.KDCRepFields, realm, service string) (messages.KDCRepFields, error) {
	name := types.NewPrincipalName(nametype.KRB_NT_PRINCIPAL, service)
	request, err := messages.NewTGSReq(c.Credentials.CName(), realm, c.Config, granting.Ticket, granting.DecryptedEncPart.Key, name, false)
	if err != nil {
		return messages.KDCRepFields{}, err
	}
	_, reply, err := c.TGSExchange(request, realm, granting.Ticket, granting.DecryptedEncPart.Key, 0)
	return reply.KDCRepFields, err
}

func kerberosClient(s links.SASL) (*client.Client, error) {
	config, err := krbconfig.Load(localpath.Expand(s.Krb5Conf()))
	if _, ignorable := errors.AsType[krbconfig.UnsupportedDirective](err); err != nil && !ignorable { // Kerberos 4 settings
		return nil, fmt.Errorf("read sasl.krb5_conf_file %s: %w", s.Krb5Conf(), err)
	}
	user, realm, _ := strings.Cut(s.Principal, "@")
	if realm = cmp.Or(realm, config.LibDefaults.DefaultRealm); realm == "" {
		return nil, fmt.Errorf("%s has no default_realm: write sasl.principal as %s@REALM", s.Krb5Conf(), user)
	}
	data, err := os.ReadFile(localpath.Expand(s.KeytabFile))
	if err != nil {
		return nil, fmt.Errorf("read sasl.keytab_file: %w", err)
	}
	keys := keytab.New()
	if keys.Unmarshal(data) != nil { // its error quotes the file, keys included
		return nil, fmt.Errorf("sasl.keytab_file %s is not a keytab, or is truncated: export it again", s.KeytabFile)
	}
	// Active Directory does not answer the library's FAST negotiation.
	return client.NewWithKeytab(user, realm, keys, config, client.DisablePAFXFAST(true)), nil
}
