package backup

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// fileChecksums has the format of sha256sum. Certificates prove the rows of a backup; this finds
// damage in the other bytes, such as a store's own metadata. Backups of earlier releases lack it.
const (
	fileChecksums = "SHA256SUMS"
	maxChecksums  = 256 << 20 // bytes

	repairBackup = "copy the file back, or use another backup"
)

// checksums returns the content of that file. It leaves out the genesis, which the certificates
// cover, and the machine's name, which operators may edit. Copying tools may drop empty files
// and add hidden ones, so those do not count either.
func checksums(dir string) (string, error) {
	var text strings.Builder
	for _, top := range []string{files.EpochsFile, fileStable, fileManifest, filePartial, datadir.RowsDir, filepath.Dir(datadir.GroupDir("", 1))} {
		if !files.Exists(dir, top) {
			continue
		}
		err := fs.WalkDir(os.DirFS(dir), top, func(name string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() || strings.HasPrefix(entry.Name(), ".") {
				return err
			}
			return addChecksum(&text, dir, name)
		})
		if err != nil {
			return "", err
		}
	}
	return text.String(), nil
}

func addChecksum(text *strings.Builder, dir, name string) error {
	path := filepath.Join(dir, name)
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return err
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	sum := sha256.New()
	_, err = io.CopyN(sum, f, info.Size())
	fmt.Fprintf(text, "%x  %s\n", sum.Sum(nil), name)
	return errors.Join(err, f.Close())
}

func writeChecksums(dir string) error {
	text, err := checksums(dir)
	if err != nil {
		return err
	}
	return files.WriteFile(filepath.Join(dir, fileChecksums), []byte(text), 0o644)
}

// checkFiles checks the bytes of a backup that no certificate covers.
func checkFiles(dir string) error {
	if id, err := machineid.Read(dir); err != nil {
		return err
	} else if id.Kind == "" && files.Exists(dir, machineid.File) {
		return advice.Refuse(repairBackup, "the file %s of %s is damaged", machineid.File, dir)
	}
	want, err := files.ReadBounded(filepath.Join(dir, fileChecksums), maxChecksums)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	have, err := checksums(dir)
	if err == nil && have != string(want) {
		return advice.Refuse("find the file with `sha256sum -c`, or delete "+fileChecksums+" to rely on the certificates, which do prove the rows", "the files of %s differ from its %s", dir, fileChecksums)
	}
	return err
}
