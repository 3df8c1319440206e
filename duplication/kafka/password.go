package kafka

import (
	"context"
	"fmt"

	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"

	"github.com/pegasuskv/pegasus/duplication/links"
)

// passwordLogin is PLAIN or SCRAM. It reads the password at each login, so that a new one needs no
// restart.
type passwordLogin struct{ links.SASL }

func (l passwordLogin) name() links.Mechanism { return l.Mechanism }

func (l passwordLogin) prepare(ctx context.Context, _ string) (dialogue, error) {
	password, err := l.Password.Read()
	if err != nil {
		return nil, fmt.Errorf("password of Kafka user %s: %w", l.User, err)
	}
	var m sasl.Mechanism = plain.Mechanism{Username: l.User, Password: password}
	switch l.Mechanism {
	case links.ScramSHA256:
		m, err = scram.Mechanism(scram.SHA256, l.User, password)
	case links.ScramSHA512:
		m, err = scram.Mechanism(scram.SHA512, l.User, password)
	}
	if err != nil { // its text quotes the password
		return nil, fmt.Errorf("the name or password of Kafka user %s has a character that SCRAM forbids: "+
			"remove line breaks, tabs and other control characters", l.User)
	}
	return func(send sender) error {
		session, message, err := m.Start(ctx)
		for done := false; err == nil && !done; {
			if message, err = send(message); err == nil {
				done, message, err = session.Next(ctx, message)
			}
		}
		if l.Mechanism == links.Plain { // SCRAM never shows the broker the password
			return redact(err, password)
		}
		return err
	}, nil
}
