package kerberos

import (
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/core/wire"
)

// MaxTokenBytes bounds the payload of one message. It is the largest token that Active Directory,
// whose tickets list the user's groups, can be configured to use.
const MaxTokenBytes = 64 << 10

const mechanism = "GSSAPI"

// stage is what a negotiation waits for. It only ever increases (I3).
type stage int

const (
	awaitList stage = iota
	awaitSelect
	awaitRequest
	awaitReplyAck
	awaitChoice
	over
)

// expected is the status of the message that each stage waits for.
var expected = [over]wire.NegotiationStatus{
	awaitList:     wire.NegotiationListMechanisms,
	awaitSelect:   wire.NegotiationSelectMechanisms,
	awaitRequest:  wire.NegotiationInitiate,
	awaitReplyAck: wire.NegotiationChallengeResp,
	awaitChoice:   wire.NegotiationChallengeResp,
}

// Negotiation authenticates one connection. It is not safe for concurrent use. The caller limits
// how long it may take.
type Negotiation struct {
	acceptor *Acceptor
	stage    stage
	session  *session // set in awaitReplyAck and awaitChoice
}

// Step answers one message, and keeps no reference to it. It never blocks on the network. principal
// ("name[/instance]@REALM") is set only with the final success. After an error, which is for the
// operator and not for the client, out is AUTH_FAIL. Every call after a success or an error fails.
func (n *Negotiation) Step(in *wire.NegotiationMessage) (out wire.NegotiationMessage, principal string, err error) {
	defer func() {
		if recover() != nil { // gokrb5 slices its input without checking lengths (I3)
			err = errMalformed
		}
		if err != nil {
			out, principal = wire.NegotiationMessage{Status: wire.NegotiationAuthFail}, ""
		}
		if err != nil || principal != "" {
			n.stage, n.session = over, nil
		}
	}()
	if err = n.check(in); err != nil {
		return out, "", err
	}
	if out, err = n.advance(in.Msg); out.Status == wire.NegotiationSucc {
		principal = n.session.principal
	}
	return out, principal, err
}

func (n *Negotiation) check(in *wire.NegotiationMessage) error {
	switch {
	case n.stage == over:
		return errors.New("the negotiation is over: open a new connection to authenticate again")
	case in.Status != expected[n.stage]:
		return fmt.Errorf("negotiation message has status %d instead of %d: start again on a new connection",
			in.Status, expected[n.stage])
	case len(in.Msg) > MaxTokenBytes:
		return fmt.Errorf("negotiation message has %d bytes, more than %d: use a principal with fewer groups",
			len(in.Msg), MaxTokenBytes)
	}
	return nil
}

func (n *Negotiation) advance(token []byte) (out wire.NegotiationMessage, err error) {
	switch n.stage {
	case awaitList:
		n.stage = awaitSelect
		return wire.NegotiationMessage{Status: wire.NegotiationListMechanismsResp, Msg: []byte(mechanism)}, nil
	case awaitSelect:
		if string(token) != mechanism {
			return out, fmt.Errorf("SASL mechanism %.32q is not supported: use %s", token, mechanism)
		}
		n.stage = awaitRequest
		return wire.NegotiationMessage{Status: wire.NegotiationSelectMechanismsResp}, nil
	case awaitRequest:
		if n.session, err = n.acceptor.verify(token); err != nil {
			return out, err
		}
		if n.session.reply == nil {
			return n.offer()
		}
		n.stage = awaitReplyAck
		return wire.NegotiationMessage{Status: wire.NegotiationChallenge, Msg: n.session.reply}, nil
	case awaitReplyAck:
		if len(token) > 0 {
			return out, errMalformed
		}
		return n.offer()
	default:
		if err := n.session.checkChoice(token); err != nil {
			return out, fmt.Errorf("authenticate %s: %w", n.session.principal, err)
		}
		return wire.NegotiationMessage{Status: wire.NegotiationSucc}, nil
	}
}

func (n *Negotiation) offer() (wire.NegotiationMessage, error) {
	n.stage = awaitChoice
	token, err := n.session.offer()
	return wire.NegotiationMessage{Status: wire.NegotiationChallenge, Msg: token}, err
}
