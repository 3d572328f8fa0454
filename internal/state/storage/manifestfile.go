package storage

import (
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// manifestFile is Pebble's manifest, or a marker that names it. It hides failed writes from Pebble.
//
// Pebble changes its index of level 0 before it writes the manifest, and expects the process to
// exit if that write fails. In a process that goes on, the next merge that ends can panic on the
// half-changed index. So Pebble completes the change in memory. That is safe because the gate has
// made the failure the store's error: every caller sees it, and no file changes afterwards.
type manifestFile struct {
	vfs.File // nil if it could not be created
}

func isManifestOrMarker(base string) bool {
	return strings.HasPrefix(base, "MANIFEST-") || strings.HasPrefix(base, "marker.manifest.")
}

// Write implements vfs.File.
func (f manifestFile) Write(p []byte) (int, error) {
	if f.File != nil {
		_, _ = f.File.Write(p)
	}
	return len(p), nil
}

// Sync implements vfs.File.
func (f manifestFile) Sync() error {
	if f.File != nil {
		_ = f.File.Sync()
	}
	return nil
}

// Close implements vfs.File.
func (f manifestFile) Close() error {
	if f.File == nil {
		return nil
	}
	return f.File.Close()
}
