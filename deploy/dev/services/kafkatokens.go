package services

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

const (
	keySetFile      = "jwks.json"
	tokenAudience   = "kafka"
	tokenIssuerName = "services"
)

// tokenIssuer stands in for an identity provider: it signs the JWTs that a hardened broker accepts.
type tokenIssuer struct{ key *rsa.PrivateKey }

// newTokenIssuer makes a key, and writes its public half where the broker reads it.
func newTokenIssuer(dir string) (*tokenIssuer, error) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return nil, err
	}
	set := fmt.Sprintf(`{"keys":[{"kty":"RSA","kid":"1","use":"sig","alg":"RS256","e":"AQAB","n":%q}]}`,
		base64.RawURLEncoding.EncodeToString(key.N.Bytes()))
	return &tokenIssuer{key}, os.WriteFile(filepath.Join(dir, keySetFile), []byte(set), 0o644)
}

// Token returns a JWT with which a user logs in at HardenedAddresses. expires is rounded down to a
// second.
func (k *Kafka) Token(user string, expires time.Time) string {
	encode := base64.RawURLEncoding.EncodeToString
	claims := fmt.Appendf(nil, `{"sub":%q,"aud":%q,"iss":%q,"iat":%d,"exp":%d}`,
		user, tokenAudience, tokenIssuerName, time.Now().Unix(), expires.Unix())
	signed := encode([]byte(`{"alg":"RS256","kid":"1"}`)) + "." + encode(claims)
	sum := sha256.Sum256([]byte(signed))
	signature, err := rsa.SignPKCS1v15(nil, k.issuer.key, crypto.SHA256, sum[:])
	if err != nil {
		panic(fmt.Sprintf("sign with a generated key: %v", err))
	}
	return signed + "." + encode(signature)
}
