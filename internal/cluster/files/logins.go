package files

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/shell"
)

const maxLoginFile = 1 << 10

// Logins keeps the secrets of the logins that the command line has made with one client directory. People copy
// that directory to other hosts, so the secrets are elsewhere: each has a private file under tagma/logins in the
// state directory of the system's user. A file's name depends on the directory's path, so a copy finds none.
type Logins struct {
	clientDir string
	key       auth.PublicKey
}

// LoginName says which login is meant.
type LoginName struct {
	Keyspace, User string
	Table          bool // the keyspace is the home of a table, and the login covers its shards
}

// SavedLogin is the content of a file.
type SavedLogin struct {
	Secret  [16]byte  `json:"secret"`
	Began   time.Time `json:"began"`
	Renewed time.Time `json:"renewed"`
	Partial bool      `json:"partial,omitempty"` // some shards of the table have not accepted it
}

// LoginsOf returns the logins of a directory that FindClient accepts, and that has this key. It reads none yet.
func LoginsOf(dir string, key auth.PublicKey) (*Logins, error) {
	dir, err := FindClient(dir)
	if err == nil {
		dir, err = filepath.Abs(dir)
	}
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	return &Logins{dir, key}, err
}

var errNoStateDir = advice.Refuse("set XDG_STATE_HOME to a private directory", "there is no home directory in which to keep the login")

func (l *Logins) path(name LoginName) (string, error) {
	state := os.Getenv("XDG_STATE_HOME")
	if !filepath.IsAbs(state) {
		home, err := os.UserHomeDir()
		if err != nil { // a service may lack the variable
			account, err := user.Current()
			if err != nil || account.HomeDir == "" {
				return "", errNoStateDir
			}
			home = account.HomeDir
		}
		state = filepath.Join(home, ".local", "state")
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %x %q %q %t", l.clientDir, l.key[:], name.Keyspace, name.User, name.Table))
	return filepath.Join(state, "tagma", "logins", fmt.Sprintf("%x.json", sum[:16])), nil
}

// Load reports false if no such login is saved.
func (l *Logins) Load(name LoginName) (x SavedLogin, ok bool, _ error) {
	path, err := l.path(name)
	if err != nil { // so nothing can have been saved
		return x, false, nil
	}
	raw, _, err := readAndStat(path, maxLoginFile)
	if errors.Is(err, fs.ErrNotExist) {
		return x, false, nil
	} else if err != nil {
		return x, false, advice.Wrap(err, "check that file's owner, or set XDG_STATE_HOME to a private directory", "cannot read the saved login: %v", err)
	}
	if json.Unmarshal(raw, &x) != nil || x.Secret == [16]byte{} {
		return SavedLogin{}, false, advice.Refuse("run `tagma user login "+shell.Operand(name.User, "")+"` again", "the saved login in %s is corrupt", path)
	}
	return x, true, nil
}

// Save replaces a login's file.
func (l *Logins) Save(name LoginName, x SavedLogin) error {
	path, err := l.path(name)
	if err != nil {
		return err
	}
	raw, err := json.Marshal(x)
	if err == nil {
		err = asowner.MkdirAll(filepath.Dir(path), 0o700)
	}
	if err == nil {
		err = ReplaceFile(path, raw, 0o600)
	}
	if err != nil {
		return advice.Wrap(err, "set XDG_STATE_HOME to a private directory that you can write to", "cannot save the login: %v", err)
	}
	return nil
}

// Remove deletes a login's file, if there is one.
func (l *Logins) Remove(name LoginName) error {
	path, err := l.path(name)
	if err != nil || !Exists(filepath.Split(path)) {
		return nil
	}
	if err := asowner.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
