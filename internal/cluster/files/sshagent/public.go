package sshagent

import (
	"bytes"
	"crypto/ed25519"
	"slices"

	"golang.org/x/crypto/ssh"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
)

// MaxPublicKeyBytes bounds the file of a public key.
const MaxPublicKeyBytes = 64 << 10

const (
	namePublicKey = "name the .pub file that `ssh-keygen -t ed25519` wrote, or save one line of `ssh-add -L`"
	useEd25519    = "use a plain Ed25519 key, from `ssh-keygen -t ed25519`, a smart card or a password manager"
)

// ParsePublicKey reads one key in OpenSSH's format. Its errors quote no text, which may be a secret.
func ParsePublicKey(path string, text []byte) (key auth.PublicKey, _ error) {
	lines := slices.DeleteFunc(bytes.FieldsFunc(text, func(r rune) bool { return r == '\r' || r == '\n' }), func(line []byte) bool {
		line = bytes.TrimSpace(line)
		return len(line) == 0 || line[0] == '#'
	})
	switch {
	case bytes.Contains(text, []byte("PRIVATE KEY---")), bytes.Contains(text, []byte("PuTTY-User-Key-File")):
		return key, advice.Refuse(namePublicKey, "%s is a private key", path)
	case bytes.Contains(text, []byte("BEGIN SSH2 PUBLIC KEY")):
		return key, advice.Refuse("convert it with `ssh-keygen -i -f FILE`", "%s has the format of RFC 4716, not that of OpenSSH", path)
	case len(lines) != 1:
		return key, advice.Refuse(namePublicKey, "%s has %d lines, but must have one key on one line", path, len(lines))
	}
	parsed, _, _, _, err := ssh.ParseAuthorizedKey(bytes.Join(bytes.Fields(lines[0]), []byte(" "))) // pasted text may have other spaces
	if err != nil {
		return key, advice.Refuse(namePublicKey, "%s is not an OpenSSH public key", path)
	}
	switch _, certificate := parsed.(*ssh.Certificate); {
	case certificate:
		return key, advice.Refuse(namePublicKey, "%s is an SSH certificate, whose limits Tagma would not enforce", path)
	case parsed.Type() == ssh.KeyAlgoSKED25519:
		return key, advice.Refuse(useEd25519, "%s is a FIDO key (%s), which signs another format", path, parsed.Type())
	case parsed.Type() != ssh.KeyAlgoED25519:
		return key, advice.Refuse(useEd25519, "%s is a key of type %s", path, parsed.Type())
	}
	key = auth.PublicKey(parsed.(ssh.CryptoPublicKey).CryptoPublicKey().(ed25519.PublicKey))
	if err := auth.CheckKey(key); err != nil {
		return auth.PublicKey{}, advice.Refuse(useEd25519, "%s: %w", path, err)
	}
	return key, nil
}

// EncodePublicKey is the inverse of ParsePublicKey.
func EncodePublicKey(key auth.PublicKey) []byte { return ssh.MarshalAuthorizedKey(sshKey(key)) }

func sshKey(key auth.PublicKey) ssh.PublicKey {
	converted, err := ssh.NewPublicKey(ed25519.PublicKey(key[:]))
	if err != nil {
		panic(err) // it checks only the length
	}
	return converted
}
