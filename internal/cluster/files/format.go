package files

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// FormatFile is the file that a node reads before anything else in its directory.
const FormatFile = "FORMAT"

// Layouts of a node directory. A build refuses a layout that it does not know.
const (
	FirstLayout  = 1 // implies protocol version 1
	NewestLayout = 2
	// machineLayout is NewestLayout with a version of the machine, which earlier releases would call damage.
	machineLayout = 3

	maxFormat = 4096 // bytes
)

// ErrFormatDamaged means that a FORMAT file cannot be parsed.
var ErrFormatDamaged = errors.New(FormatFile + " is damaged")

// Format says whose directory this is and which builds may open it.
type Format struct {
	Layout  int
	Cluster wire.Digest
	Node    int
	// Requires is the protocol version that a build must support, with its
	// fingerprint, and the version of the machine. It is zero while the first versions suffice.
	Requires protocol.Upgrade
}

const (
	formatHead     = "tagma %d\ncluster %x\nnode %d\n"
	formatRequires = "protocol %d %x\n"
	formatMachine  = "machine %d\n"
)

// Encode returns the file's content.
func (f Format) Encode() []byte {
	text := fmt.Appendf(nil, formatHead, f.Layout, f.Cluster[:], f.Node)
	if f.Requires.Version > protocol.Oldest {
		text = fmt.Appendf(text, formatRequires, f.Requires.Version, f.Requires.Fingerprint[:])
	}
	if f.Requires.Machine > 1 {
		text = fmt.Appendf(text, formatMachine, f.Requires.Machine)
	}
	return text
}

func decodeFormat(text []byte) (f Format, err error) {
	var cluster, fingerprint []byte
	// The last two lines are optional; comparing with Encode finds every parse error.
	_, _ = fmt.Sscanf(string(text), formatHead+formatRequires+formatMachine, &f.Layout, &cluster, &f.Node, &f.Requires.Version, &fingerprint, &f.Requires.Machine)
	copy(f.Cluster[:], cluster)
	copy(f.Requires.Fingerprint[:], fingerprint)
	switch {
	case f.Layout > machineLayout:
		return f, fmt.Errorf("%w: it has format %d, and this build knows formats up to %d", protocol.ErrOtherVersion, f.Layout, machineLayout)
	case f.Layout < FirstLayout || !bytes.Equal(text, f.Encode()):
		return f, ErrFormatDamaged
	case f.Requires.Version > protocol.Newest:
		return f, fmt.Errorf("%w: it requires protocol version %d, and this build supports up to %d", protocol.ErrOtherVersion, f.Requires.Version, protocol.Newest)
	}
	return f, nil
}

// ReadFormat reads the FORMAT file of a node directory.
func ReadFormat(dir string) (Format, error) {
	text, err := ReadBounded(filepath.Join(dir, FormatFile), maxFormat)
	if err != nil {
		return Format{}, err
	}
	return decodeFormat(text)
}

// Require durably marks a node directory so that only builds that support u can
// open it. It never lowers the requirement.
func Require(dir string, u protocol.Upgrade) error {
	f, err := ReadFormat(dir)
	if err != nil || u.Version <= protocol.Oldest || u.Version < f.Requires.Version && u.Machine <= f.Requires.Machine {
		return err
	}
	if u.Machine = max(u.Machine, f.Requires.Machine); u.Version < f.Requires.Version {
		u.Version, u.Fingerprint = f.Requires.Version, f.Requires.Fingerprint
	}
	f.Layout, f.Requires = NewestLayout, u
	if u.Machine > 1 {
		f.Layout = machineLayout
	}
	return ReplaceFile(filepath.Join(dir, FormatFile), f.Encode(), 0o644)
}
