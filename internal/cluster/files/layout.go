package files

import "path/filepath"

// RaiseLayout durably marks a node directory as having the newest layout.
func RaiseLayout(dir string) error {
	f, err := ReadFormat(dir)
	if err != nil || f.Layout >= NewestLayout {
		return err
	}
	f.Layout = NewestLayout
	return ReplaceFile(filepath.Join(dir, FormatFile), f.Encode(), 0o644)
}

// WALSegmentBytes is the size of the segments of a node's WAL. A WAL may be opened with
// another size than it was written with.
const WALSegmentBytes = 16 << 20
