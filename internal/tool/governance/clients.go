package governance

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/founding"
)

// PutClients returns the command that gives the keys of some parts the rights and keyspaces of x.
// With an empty name, a known client keeps its own. One key needs no new protocol version.
func (c *Change) PutClients(parts []*files.Part, name string, x directory.Client) directory.Command {
	c.confines = x.Confined()
	many := &directory.PutClients{Rights: x.Rights, Keyspaces: x.Keyspaces, Grants: x.Grants}
	for _, part := range parts {
		if known := c.Before.Policy.Client(part.Key); known != nil {
			part.Name = known.Name
		}
		x.Key, x.Name = part.Key, cmp.Or(name, partName(part))
		many.Keys = append(many.Keys, directory.NamedKey{Key: x.Key, Name: x.Name})
	}
	if len(parts) == 1 {
		return &directory.PutClient{Client: x}
	}
	return many
}

// NewClient generates a key, and arranges for its directory to be created.
func (c *Change) NewClient(dir, name string) ([]*files.Part, error) {
	if files.Exists(dir, files.PartFile) { // its key may be in use, or in a proposal
		return nil, advice.Refuse("choose another directory; if an interrupted command has made this one, register its key by giving its "+files.PartFile+" instead of --out",
			"%s exists and is not empty", dir)
	}
	if err := founding.CheckUnused(dir); err != nil {
		return nil, err
	}
	c.Report.Dirs, c.Report.Notes = []string{dir}, []string{"use the new key with --dir " + shell.Word(dir)}
	return c.newClients(founding.ClientDir{Path: dir, Name: name})
}

// NewFleet is NewClient for many directories in parent.
func (c *Change) NewFleet(parent, name string, count int) ([]*files.Part, error) {
	dirs, err := founding.Fleet(parent, name, count)
	if err != nil {
		return nil, err
	}
	c.Report.Dirs = []string{parent}
	c.Note("copy one of the directories %s to %s to each host, and use it with --dir", shell.Word(dirs[0].Path), shell.Word(dirs[count-1].Path))
	return c.newClients(dirs...)
}

func (c *Change) newClients(dirs ...founding.ClientDir) (parts []*files.Part, _ error) {
	siblings := &files.Siblings{Count: len(dirs)}
	for _, dir := range dirs {
		_, key, err := ed25519.GenerateKey(nil)
		if err != nil {
			return nil, err
		}
		part := &files.Part{Role: directory.ClientKey, Name: dir.Name}
		text := part.Sign(auth.NewSigner(key))
		parts, c.create = append(parts, part), append(c.create, func(context.Context) error {
			return founding.CreateIdentity(dir.Path, func() ([]byte, error) {
				return text, errors.Join(files.WriteKey(filepath.Join(dir.Path, files.KeyFile), key), siblings.Fill(dir.Path, func() error {
					return errors.Join(files.WriteFile(filepath.Join(dir.Path, files.GenesisFile), c.conn.Genesis().Encode(), 0o644), c.saveHistory(dir.Path))
				}))
			})
		})
	}
	return parts, nil
}

// saveHistory gives the directory of a new client no more than its key may read.
func (c *Change) saveHistory(dir string) error {
	if c.confines {
		return c.conn.SaveHistoryFor(dir, auth.PublicKey{})
	}
	return c.conn.SaveHistory(dir)
}
