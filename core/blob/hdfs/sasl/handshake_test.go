package sasl

// Package hdfs tests the successful handshakes, against Hadoop.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
)

// scripted is a server that sends these bytes, whatever it is told.
func scripted(replies ...[]byte) io.ReadWriter {
	return struct {
		io.Reader
		io.Writer
	}{bytes.NewReader(slices.Concat(replies...)), io.Discard}
}

func payload(text string) []byte {
	return protowire.AppendBytes(nil, message{}.withBytes(stepPayload, []byte(text)))
}

func rpcReply(header, body message) []byte {
	frame := protowire.AppendBytes(protowire.AppendBytes(nil, header), body)
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...)
}

const challenge = `realm="0",nonce="a\"b",charset=utf-8,algorithm=md5-sess,`

var someone = Credential{user: "token-identifier", password: "token-password"}

func TestDataNodeIsRefused(t *testing.T) {
	private := payload(challenge + `qop="auth,auth-conf",cipher="3des,rc4"`)
	failure := message{}.withNumber(stepStatus, 2).withBytes(stepError, []byte("no password for "+someone.user+"\nstack"))
	for want, server := range map[string]io.ReadWriter{
		"offers authentication,":             scripted(payload(challenge)),
		"offers authentication,integrity,":   scripted(payload(challenge + `qop="auth, auth-int"`)),
		"3des or rc4 is required":            scripted(payload(challenge + `qop="auth-conf",cipher="des,rc4-40"`)),
		"not a list":                         scripted(payload(`nonce="open`)),
		"did not prove":                      scripted(private, payload("rspauth=00")),
		`"no password for (credential)"`:     scripted(private, protowire.AppendBytes(nil, failure)),
		"announces 1073741824 bytes, and th": scripted(protowire.AppendVarint(nil, 1<<30)),
	} {
		_, err := DataNode(server, someone, Transfer{Levels: Levels(Privacy)})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "token-") {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	if text := fmt.Sprintf("%v %+v", someone, someone); strings.Contains(text, "token-") {
		t.Errorf("a credential prints as %s", text)
	}
}

// A NameNode without security answers the negotiation with success.
func TestNoFallbackToSimpleAuthentication(t *testing.T) {
	if _, err := NameNode(scripted(rpcReply(nil, inState(stateSuccess))), nil, "nn/h", 0); !errors.Is(err, ErrTooWeak) {
		t.Errorf("got %v", err)
	}
}

// No script passes for a DataNode, because it cannot know the client's nonce.
func FuzzDataNode(f *testing.F) {
	f.Add(slices.Concat(payload(challenge+`qop="auth-conf",cipher="rc4",maxbuf=99`), payload("rspauth=00")))
	f.Fuzz(func(t *testing.T, replies []byte) {
		if _, err := DataNode(scripted(replies), someone, Transfer{}); err == nil {
			t.Error("the server was accepted")
		}
	})
}

// FuzzMessages covers the decoders that a script cannot reach without a key.
func FuzzMessages(f *testing.F) {
	server, _ := pairs["gss integrity"](f)
	offer, _ := server.wrap(nil, []byte{7, 1, 0, 0})
	f.Add(offer)
	f.Add(rpcReply(nil, inState(stateNegotiate).withBytes(saslAuths, message{}.withBytes(authMethod, []byte("KERBEROS")))))
	f.Add(rpcReply(nil, inState(stateWrap).withBytes(saslToken, offer)))
	f.Add([]byte(message{}.withNumber(optionSuite, suiteAESCTR).withBytes(optionInKey, make([]byte, 38))))
	token := message{}.withBytes(1, message{}.withBytes(2, message{}.withBytes(tokenPassword, []byte("x"))))
	f.Add(protowire.AppendBytes([]byte{0, 28, opBlockChecksum}, token))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, context := pairs["gss integrity"](t)
		_, _ = findKerberos(scripted(data))
		_, _ = io.ReadAll(receiver(rpcLayer{context.(*gssLayer)}, slices.Clone(data)))
		_, _ = agree(scripted(), context.(*gssLayer), data, 0)
		_, _ = BlockToken(data)
		_, _ = newAESStream(scripted(), transparent{}, data)
	})
}

type transparent struct{ layer }

func (transparent) unwrap(frame []byte) ([]byte, error) { return frame, nil }
