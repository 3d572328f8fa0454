package machineid

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// Kind is a class of machines. The empty Kind means unknown.
type Kind string

// The kinds of machines.
const (
	KeyValue Kind = "key-value"          // kv.Machine itself
	Extended Kind = "key-value-extended" // another machine that executes key-value operations
	Custom   Kind = "custom"
)

// ID identifies a machine. The zero ID means unknown.
type ID struct {
	Kind Kind
	Name string // from machine.Named; may be empty
}

// File is the name of the file that records the ID in a node directory or a backup.
const File = "MACHINE"

var syntax = regexp.MustCompile(`^(key-value|key-value-extended|custom)(?: ([!-~]{1,64}))?$`)

// Of identifies m, and refuses a machine that no node can run. It executes one operation on scratch rows.
func Of(m machine.Machine) (ID, error) {
	switch m.(type) {
	case kv.Machine, *kv.Machine:
		return ID{Kind: KeyValue}, nil
	}
	id := ID{Kind: Custom}
	if answersAsStore(m, trialCall()) {
		id.Kind = Extended
	}
	_, publishes := m.(machine.Publisher)
	if _, splits := m.(machine.Splitter); publishes && (splits || id.Kind == Extended) {
		// Its keyspaces would have two versions and one tombstone, and a split would leave their followers behind.
		return ID{}, advice.Refuse("remove its EventLog method, and store events as keys that clients watch",
			"a state machine that extends kv.Machine or splits its keyspaces cannot be a machine.Publisher")
	}
	if named, ok := m.(machine.Named); ok {
		if id.Name = named.MachineName(); Parse(id.String()) != id {
			return ID{}, advice.Refuse("use 1 to 64 printable ASCII characters without spaces", "invalid state machine name %q", id.Name)
		}
	}
	return id, nil
}

// trialCall is a key-value read.
func trialCall() machine.Call {
	read := kv.Range{Interval: kv.Interval{Key: []byte("key")}}
	return machine.Call{Keyspace: []byte(client.DefaultKeyspace), Op: read.Encode()}
}

// answersAsStore reports whether m answers a call on empty rows with a successful
// key-value result. A machine that panics does not.
func answersAsStore(m machine.Machine, call machine.Call) bool {
	return answersAsStoreOn(storage.NewMemRows(), m, call)
}

func answersAsStoreOn(rows machine.Rows, m machine.Machine, call machine.Call) (ok bool) {
	defer func() { ok = recover() == nil && ok }()
	call.MachineVersion = protocol.MachineRangeOf(m).Oldest
	r, err := kv.DecodeResult(m.Execute(rows, call))
	return err == nil && r.Code == kv.CodeOK
}

// Parse reads what String wrote. Any other text gives the zero ID.
func Parse(text string) ID {
	if m := syntax.FindStringSubmatch(strings.TrimSpace(text)); m != nil {
		return ID{Kind(m[1]), m[2]}
	}
	return ID{}
}

// String returns the ID as the file holds it.
func (id ID) String() string { return strings.TrimSpace(string(id.Kind) + " " + id.Name) }

// Describe returns a noun phrase for messages.
func (id ID) Describe() string {
	switch {
	case id.Name != "":
		return fmt.Sprintf("the state machine %q", id.Name)
	case id.Kind == KeyValue:
		return "the built-in key-value machine"
	}
	return "a custom state machine"
}

// NeedsProgram reports whether the machine is known, and is not the one of tagma.
func (id ID) NeedsProgram() bool { return id.Kind == Custom || id.Kind == Extended }

// Accepts reports whether next may continue from a state that id has written. A
// program may start to wrap the key-value machine, or give its machine a name.
func (id ID) Accepts(next ID) bool {
	switch {
	case id.Name != "":
		return id.Name == next.Name
	case id.Kind == KeyValue:
		return next.Kind != Custom
	}
	return id.Kind == "" || next.Kind != KeyValue
}

// Read returns the ID recorded in dir, or the zero ID if the file is missing or corrupt.
func Read(dir string) (ID, error) {
	id, _, err := ReadOverride(dir)
	return id, err
}

// Override precedes the ID in a file that an operator wrote to overrule the other replicas.
const Override = "override "

// ReadOverride is Read that also reports whether the record begins with Override.
func ReadOverride(dir string) (id ID, override bool, err error) {
	f, err := asowner.Open(filepath.Join(dir, File))
	if errors.Is(err, fs.ErrNotExist) {
		return ID{}, false, nil
	}
	if err != nil {
		return ID{}, false, err
	}
	text, err := io.ReadAll(io.LimitReader(f, 256))
	record, override := strings.CutPrefix(strings.TrimSpace(string(text)), Override)
	return Parse(record), override, errors.Join(err, f.Close())
}

// Write records the ID in dir. The zero ID removes the record, as a crash may.
func (id ID) Write(dir string) error {
	path := filepath.Join(dir, File)
	if err := asowner.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if id.Kind == "" {
		return nil
	}
	return files.WriteFile(path, []byte(id.String()+"\n"), 0o644)
}
