package files

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"os"
	"runtime"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/base/shell"
)

const (
	pemType    = "PRIVATE KEY"
	restoreKey = "restore the file from a copy; a key cannot be regenerated"
)

// ReadKey reads a private key: PEM of PKCS#8, Ed25519. It refuses a file that
// the group or others may access. The exception is mode 0440, with which Kubernetes
// and systemd mount secrets for a process that does not own them.
func ReadKey(path string) (ed25519.PrivateKey, error) {
	key, _, err := readKeyFile(path)
	return key, err
}

const maxKeyFile = 64 << 10 // bytes

// readKeyFile also describes the file, whose owner decides who may get a copy of the key.
func readKeyFile(path string) (ed25519.PrivateKey, fs.FileInfo, error) {
	if err := checkPrivate(path); err != nil {
		return nil, nil, err
	}
	raw, info, err := readAndStat(path, maxKeyFile)
	if err != nil {
		return nil, nil, err
	}
	key, err := parseKey(path, raw)
	return key, info, err
}

func parseKey(path string, raw []byte) (ed25519.PrivateKey, error) {
	raw, err := input.DecodeText(raw)
	if err != nil {
		return nil, advice.Refuse(restoreKey, "%s: %w", path, err)
	}
	block, _ := pem.Decode(raw)
	if block == nil || block.Type != pemType {
		return nil, advice.Refuse(restoreKey, "%s: no PEM block of type %q", path, pemType)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, advice.Refuse(restoreKey, "%s: not a private key: %w", path, err)
	}
	key, ok := parsed.(ed25519.PrivateKey)
	if !ok {
		return nil, advice.Refuse(restoreKey, "%s: a key of type %T, need Ed25519", path, parsed)
	}
	return key, nil
}

func checkPrivate(path string) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return advice.Refuse(restoreKey, "the private key is missing: %w", err)
	}
	if err != nil {
		return err
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 && mode != 0o440 && runtime.GOOS != "windows" {
		return advice.Refuse("run `chmod 600 "+shell.Path(path)+"` or mount it with mode 0440, and if someone may have copied it, replace the identity",
			"%s: others may read this private key (mode %04o)", path, info.Mode().Perm())
	}
	return nil
}

// WriteKey durably writes a private key that only its owner can read. It fails if the
// file exists.
func WriteKey(path string, key ed25519.PrivateKey) error {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	return WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: pemType, Bytes: der}), 0o600)
}
