package sasl

import (
	"crypto/md5"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// digestURI is the service name that every DataNode expects.
const digestURI = "hdfs/0"

// The ciphers of DIGEST-MD5 that are used, in order of preference. The others have keys of 40 or 56 bits.
const cipher3DES, cipherRC4 = "3des", "rc4"

// digest is the client's side of one DIGEST-MD5 exchange.
type digest struct {
	user, realm, nonce, clientNonce string

	level          Level
	cipher         string // only with Privacy
	peerFrameBytes int
	secret         [md5.Size]byte // H(A1), from which all proofs and keys derive
}

// newDigest reads the server's challenge and chooses the protection.
func newDigest(challenge string, who Credential, demanded Levels) (*digest, error) {
	offer, err := parseDirectives(challenge)
	if err != nil {
		return nil, err
	}
	if offer["nonce"] == "" || offer["algorithm"] != "md5-sess" {
		return nil, fmt.Errorf("%w: not a DIGEST-MD5 challenge", errMalformed)
	}
	d := &digest{user: who.user, realm: offer["realm"], nonce: offer["nonce"], peerFrameBytes: defaultFrameBytes}
	if limit, ok := offer["maxbuf"]; ok {
		if d.peerFrameBytes, err = strconv.Atoi(limit); err != nil {
			return nil, fmt.Errorf("%w: maxbuf is not a number", errMalformed)
		}
	}
	if d.level, err = demanded.choose(offeredLevels(offer["qop"])); err != nil {
		return nil, err
	}
	if d.level == Privacy {
		if d.cipher, err = chooseCipher(offer["cipher"], who.cipher); err != nil {
			return nil, err
		}
	}
	d.derive(who.password, rand.Text())
	return d, nil
}

func splitList(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
}

func offeredLevels(qops string) (offered Levels) {
	if qops == "" {
		return Levels(Authentication)
	}
	for _, l := range strongestFirst {
		if slices.Contains(splitList(qops), l.qop()) {
			offered |= Levels(l)
		}
	}
	return offered
}

// chooseCipher takes the cluster's preference, unless that is none or a weak one.
func chooseCipher(offered, preferred string) (string, error) {
	ciphers := []string{cipher3DES, cipherRC4}
	if preferred == cipherRC4 {
		slices.Reverse(ciphers)
	}
	for _, name := range ciphers {
		if slices.Contains(splitList(offered), name) {
			return name, nil
		}
	}
	return "", fmt.Errorf("%w: the server offers the ciphers %.100q, and 3des or rc4 is required", ErrTooWeak, offered)
}

func (d *digest) derive(password, clientNonce string) {
	login := md5.Sum([]byte(d.user + ":" + d.realm + ":" + password))
	d.clientNonce = clientNonce
	d.secret = md5.Sum([]byte(string(login[:]) + ":" + d.nonce + ":" + clientNonce))
}

// proof shows knowledge of the password. The method is "AUTHENTICATE" for the client, and empty for the server.
func (d *digest) proof(method, uri string) string {
	request := method + ":" + uri
	if d.level != Authentication {
		request += ":" + strings.Repeat("0", 32)
	}
	return fmt.Sprintf("%x", md5.Sum(fmt.Appendf(nil, "%x:%s:00000001:%s:%s:%x",
		d.secret, d.nonce, d.clientNonce, d.level.qop(), md5.Sum([]byte(request)))))
}

var escaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// response answers the challenge.
func (d *digest) response() []byte {
	text := fmt.Appendf(nil, `charset=utf-8,username="%s",realm="%s",nonce="%s",nc=00000001,cnonce="%s"`,
		escaper.Replace(d.user), escaper.Replace(d.realm), escaper.Replace(d.nonce), d.clientNonce)
	text = fmt.Appendf(text, `,digest-uri="%s",response=%s,qop=%s`,
		digestURI, d.proof("AUTHENTICATE", digestURI), d.level.qop())
	if d.cipher != "" {
		text = fmt.Appendf(text, `,cipher="%s"`, d.cipher)
	}
	return text
}

// parseDirectives reads a list such as `a=1,b="x,y"`. Of a repeated name, the last value counts.
func parseDirectives(text string) (map[string]string, error) {
	directives := map[string]string{}
	for {
		if text = strings.TrimLeft(text, ", \t\r\n"); text == "" {
			return directives, nil
		}
		name, rest, named := strings.Cut(text, "=")
		value, rest, complete := cutValue(strings.TrimSpace(rest))
		if !named || !complete {
			return nil, fmt.Errorf("%w: not a list of DIGEST-MD5 directives", errMalformed)
		}
		directives[strings.ToLower(strings.TrimSpace(name))], text = value, rest
	}
}

// cutValue splits a bare or quoted value from the start of text.
func cutValue(text string) (value, rest string, complete bool) {
	if !strings.HasPrefix(text, `"`) {
		value, rest, _ = strings.Cut(text, ",")
		return strings.TrimSpace(value), rest, true
	}
	var unquoted []byte
	for i := 1; i < len(text); i++ {
		if text[i] == '"' {
			return string(unquoted), text[i+1:], true
		}
		if text[i] == '\\' && i+1 < len(text) {
			i++
		}
		unquoted = append(unquoted, text[i])
	}
	return "", "", false
}
