package sshagent

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/base64"
	"encoding/pem"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

// samples returns files with a part of their error, which is empty for the valid ones.
func samples(t testing.TB) map[string]string {
	secret, err := ssh.MarshalPrivateKey(private, "")
	check(t, err)
	curve, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	other, err := ssh.NewSignerFromKey(curve)
	check(t, err)
	certificate := &ssh.Certificate{Key: sshKey(public), CertType: ssh.UserCert, ValidPrincipals: []string{"operator"}}
	check(t, certificate.SignCert(rand.Reader, other))
	fido := ssh.Marshal(struct{ Type, Key, Application string }{ssh.KeyAlgoSKED25519, string(public[:]), "ssh:"})
	line := strings.TrimSpace(string(EncodePublicKey(public)))
	return map[string]string{
		line: "",
		"# ours\r\n\r\n " + line + " Zoë's key\r\n": "",
		strings.ReplaceAll(line, " ", "\u00a0"):     "",

		"":                                "0 lines",
		line + "\n" + line:                "2 lines",
		line[:40]:                         "not an OpenSSH public key",
		"---- BEGIN SSH2 PUBLIC KEY ----": "ssh-keygen -i",

		string(pem.EncodeToMemory(secret)):                                   "is a private key",
		string(ssh.MarshalAuthorizedKey(certificate)):                        "certificate",
		string(ssh.MarshalAuthorizedKey(other.PublicKey())):                  "type ecdsa",
		string(EncodePublicKey(auth.PublicKey{})):                            "small order",
		ssh.KeyAlgoSKED25519 + " " + base64.StdEncoding.EncodeToString(fido): "FIDO",
	}
}

func TestParsePublicKey(t *testing.T) {
	for text, want := range samples(t) {
		if key, err := ParsePublicKey("file", []byte(text)); want != "" {
			wantError(t, err, want)
		} else if err != nil || key != public {
			t.Errorf("%q gives %v, %v", text, key, err)
		}
	}
}

func FuzzParsePublicKey(f *testing.F) {
	for text := range samples(f) {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		allocs.Decoder(t, allocs.Limit{PerByte: 128, Fixed: 64 << 10}, text, func(b []byte) { _, _ = ParsePublicKey("file", b) })
		if key, err := ParsePublicKey("file", text); err == nil {
			if again, err := ParsePublicKey("file", EncodePublicKey(key)); err != nil || again != key {
				t.Errorf("%v becomes %v, %v", key, again, err)
			}
		}
	})
}
