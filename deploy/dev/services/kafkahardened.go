package services

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/segmentio/kafka-go"
)

// KafkaPrincipal is the Kerberos principal of a hardened broker, without its realm.
const KafkaPrincipal = "kafka/127.0.0.1"

// KafkaAdmin is a user that needs no ACLs, as a Kerberos principal or as the subject of a token.
const KafkaAdmin = "admin"

// HardenedKafka describes a listener with TLS, GSSAPI, OAUTHBEARER (see Kafka.Token) and
// SCRAM-SHA-512. Its users need ACLs, except KafkaAdmin and those of the other listeners.
type HardenedKafka struct {
	KDC *KDC // must know KafkaPrincipal
	// Session is the listener's connections.max.reauth.ms.
	Session time.Duration
}

func (h *HardenedKafka) jvmFlags(dir string) []string {
	return []string{
		"-Djava.security.krb5.conf=" + h.KDC.Config,
		"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=" + keySetURL(dir),
	}
}

func keySetURL(dir string) string { return "file://" + filepath.Join(dir, keySetFile) }

func (h *HardenedKafka) settings(dir string) map[string]string {
	const listener, security = "listener.name.hardened.", "org.apache.kafka.common.security."
	const oauth = listener + "oauthbearer.sasl."
	kerberos := fmt.Sprintf("com.sun.security.auth.module.Krb5LoginModule required "+
		"useKeyTab=true storeKey=true isInitiator=false keyTab=%q principal=%q;", h.KDC.Keytab, KafkaPrincipal+"@"+Realm)
	settings := map[string]string{
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":           fmt.Sprintf("User:ANONYMOUS;User:%s;User:%s;User:%s", PlainUser, ScramUser, KafkaAdmin),

		listener + "sasl.enabled.mechanisms":        "GSSAPI,OAUTHBEARER,SCRAM-SHA-512",
		listener + "scram-sha-512.sasl.jaas.config": security + "scram.ScramLoginModule required;",
		listener + "gssapi.sasl.jaas.config":        kerberos,
		"sasl.kerberos.service.name":                "kafka",

		oauth + "jaas.config":                   security + "oauthbearer.OAuthBearerLoginModule required;",
		oauth + "server.callback.handler.class": security + "oauthbearer.OAuthBearerValidatorCallbackHandler",
		"sasl.oauthbearer.jwks.endpoint.url":    keySetURL(dir),
		"sasl.oauthbearer.expected.audience":    tokenAudience,
		"sasl.oauthbearer.expected.issuer":      tokenIssuerName,
		"sasl.oauthbearer.clock.skew.seconds":   "0",
	}
	for _, mechanism := range []string{"gssapi", "oauthbearer", "scram-sha-512"} {
		settings[listener+mechanism+".connections.max.reauth.ms"] = fmt.Sprint(h.Session.Milliseconds())
	}
	return settings
}

// Allow creates ACLs. Brokers apply them in order, a moment after it returns.
func (k *Kafka) Allow(ctx context.Context, acls ...kafka.ACLEntry) error {
	client, done := k.client()
	defer done()
	for i := range acls {
		acls[i].Host, acls[i].PermissionType = "*", kafka.ACLPermissionTypeAllow
	}
	return poll(ctx, func() error {
		response, err := client.CreateACLs(ctx, &kafka.CreateACLsRequest{ACLs: acls})
		if err != nil {
			return fmt.Errorf("create ACLs: %w", err)
		}
		return errors.Join(response.Errors...)
	})
}
