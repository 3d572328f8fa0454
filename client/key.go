package client

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/tagma-db/tagma/internal/input"
)

const (
	pemType    = "PRIVATE KEY"
	restoreKey = "restore the file from where it was made; without its key nobody can act in its owner's name"
)

// ReadKey reads a private key: PEM of PKCS#8, Ed25519. It refuses a file that
// the group or others may access. The exception is mode 0440, with which Kubernetes
// and systemd mount secrets for a process that does not own them.
func ReadKey(path string) (ed25519.PrivateKey, error) {
	if err := checkPrivate(path); err != nil {
		return nil, err
	}
	raw, err := readBounded(path, 1<<16)
	if err != nil {
		return nil, err
	}
	if raw, err = input.DecodeText(raw); err != nil {
		return nil, Refuse(restoreKey, "%s: %w", path, err)
	}
	block, _ := pem.Decode(raw)
	if block == nil || block.Type != pemType {
		return nil, Refuse(restoreKey, "%s: no PEM block of type %q", path, pemType)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, Refuse(restoreKey, "%s: not a private key: %w", path, err)
	}
	key, ok := parsed.(ed25519.PrivateKey)
	if !ok {
		return nil, Refuse(restoreKey, "%s: a key of type %T, need Ed25519", path, parsed)
	}
	return key, nil
}

func checkPrivate(path string) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Refuse(restoreKey, "the private key is missing: %w", err)
	}
	if err != nil {
		return err
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 && mode != 0o440 && runtime.GOOS != "windows" {
		return Refuse("run `chmod 600 "+path+"` or mount it with mode 0440, and if someone may have copied it, replace the identity",
			"%s: others may read this private key (mode %04o)", path, info.Mode().Perm())
	}
	return nil
}

// WriteKey writes a private key for its owner alone, durably. It refuses to
// replace a file.
func WriteKey(path string, key ed25519.PrivateKey) error {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	return WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: pemType, Bytes: der}), 0o600)
}

// WriteFile makes a new file with the given content, durably, whole or not at all. It
// refuses to replace one.
func WriteFile(path string, content []byte, mode fs.FileMode) error {
	if _, err := os.Lstat(path); err == nil {
		return &fs.PathError{Op: "create", Path: path, Err: fs.ErrExist}
	}
	return replaceFile(path, content, mode)
}

func replaceFile(path string, content []byte, mode fs.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err == nil {
		err = f.Chmod(mode)
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	if runtime.GOOS == "windows" {
		return nil // a folder has no sync there
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
