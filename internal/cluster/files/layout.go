package files

import "path/filepath"

// RaiseLayout durably marks a node directory as having the newest layout.
func RaiseLayout(dir string) error {
	f, err := ReadFormat(dir)
	if err != nil || f.Layout == NewestLayout {
		return err
	}
	f.Layout = NewestLayout
	return ReplaceFile(filepath.Join(dir, FormatFile), f.Encode(), 0o644)
}
