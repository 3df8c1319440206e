package kerberos

import (
	"bytes"
	"encoding/asn1"
	"errors"
	"slices"
	"time"

	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/iana"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/iana/msgtype"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
)

// A context token is [APPLICATION 0] around the mechanism's OID (1.2.840.113554.1.2.2), two bytes
// of type and a Kerberos message (RFC 4121, section 4.1).
const (
	mechanismOID  = "\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02"
	requestPrefix = mechanismOID + "\x01\x00"
	replyPrefix   = mechanismOID + "\x02\x00"
)

var errMalformed = errors.New("malformed Kerberos token: use a SASL GSSAPI client with Kerberos 5")

// parseRequest decodes the AP-REQ in a context token. Nothing in the result is verified yet.
func parseRequest(token []byte) (*messages.APReq, error) {
	var outer asn1.RawValue
	rest, err := asn1.Unmarshal(token, &outer)
	if err != nil || len(rest) > 0 || outer.Class != asn1.ClassApplication || outer.Tag != 0 {
		return nil, errMalformed
	}
	var req messages.APReq
	message, ok := bytes.CutPrefix(outer.Bytes, []byte(requestPrefix))
	if !ok || req.Unmarshal(message) != nil || req.PVNO != iana.PVNO {
		return nil, errMalformed
	}
	return &req, nil
}

// replyPart is EncAPRepPart. gokrb5 can decode it but not encode it.
type replyPart struct {
	Time         time.Time           `asn1:"generalized,explicit,tag:0"`
	Microseconds int                 `asn1:"explicit,tag:1"`
	Subkey       types.EncryptionKey `asn1:"explicit,tag:2"`
	Sequence     int64               `asn1:"explicit,tag:3"`
}

// encodeReply returns a context token with an AP-REP (RFC 4120, section 5.5.2).
func encodeReply(part replyPart, ticketKey types.EncryptionKey) ([]byte, error) {
	plain, err := asn1.MarshalWithParams(part, "application,explicit,tag:27")
	if err != nil {
		return nil, err
	}
	sealed, err := crypto.GetEncryptedData(plain, ticketKey, keyusage.AP_REP_ENCPART, 0)
	if err != nil {
		return nil, err
	}
	reply := messages.APRep{PVNO: iana.PVNO, MsgType: msgtype.KRB_AP_REP, EncPart: sealed}
	message, err := asn1.MarshalWithParams(reply, "application,explicit,tag:15")
	if err != nil {
		return nil, err
	}
	return frame(replyPrefix, message)
}

func frame(prefix string, message []byte) ([]byte, error) {
	content := slices.Concat([]byte(prefix), message)
	return asn1.Marshal(asn1.RawValue{Class: asn1.ClassApplication, IsCompound: true, Bytes: content})
}
