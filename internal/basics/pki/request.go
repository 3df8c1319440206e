package pki

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"time"
)

// Request describes a certificate to issue.
type Request struct {
	CommonName string
	Units      []string // organizational units (OU); a certificate does not keep their order
	Hosts      []string // DNS names or IP addresses, without ports; a server needs at least one
	Server     bool     // valid for server authentication
	Client     bool     // valid for client authentication
	Validity   time.Duration
	Backdate   time.Duration // how long ago its validity began; 0 = five minutes
}

var dnsName = regexp.MustCompile(`^(\*\.)?[\w-]+(\.[\w-]+)*$`)

// template returns the requested certificate without its validity period.
func (r Request) template() (*x509.Certificate, error) {
	if err := r.validate(); err != nil {
		return nil, err
	}
	t := &x509.Certificate{
		Subject:  pkix.Name{CommonName: r.CommonName, OrganizationalUnit: r.Units},
		KeyUsage: x509.KeyUsageDigitalSignature, BasicConstraintsValid: true,
	}
	if r.Server {
		t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	if r.Client {
		t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
	}
	for _, host := range r.Hosts {
		if ip, err := netip.ParseAddr(host); err == nil {
			t.IPAddresses = append(t.IPAddresses, ip.AsSlice())
		} else if dnsName.MatchString(host) {
			t.DNSNames = append(t.DNSNames, host)
		} else {
			return nil, fmt.Errorf("invalid host %q: give a DNS name or an IP address, without a port", host)
		}
	}
	return t, nil
}

func (r Request) validate() error {
	switch {
	case r.CommonName == "":
		return errors.New("the common name is empty")
	case r.Validity <= 0:
		return fmt.Errorf("the validity must be positive, not %s", r.Validity)
	case !r.Server && !r.Client:
		// A certificate without an extended key usage would be valid for both.
		return errors.New("it must be for a server, a client or both")
	case r.Server && len(r.Hosts) == 0:
		return errors.New("a server needs at least one DNS name or IP address")
	}
	return nil
}
