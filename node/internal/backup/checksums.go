package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/base/jobs"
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
func checksums(ctx context.Context, dir string) (string, error) {
	var names []string
	for _, top := range []string{files.EpochsFile, fileStable, fileManifest, filePartial, datadir.RowsDir, filepath.Dir(datadir.GroupDir("", 1))} {
		if !files.Exists(dir, top) {
			continue
		}
		err := fs.WalkDir(os.DirFS(dir), top, func(name string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() && !strings.HasPrefix(entry.Name(), ".") {
				names = append(names, name)
			}
			return err
		})
		if err != nil {
			return "", err
		}
	}
	lines := make([]string, len(names))
	err := jobs.Each(ctx, jobs.Checksum, len(names), func(_ context.Context, i int) (err error) {
		lines[i], err = checksumOf(dir, names[i])
		return err
	})
	return strings.Join(lines, ""), err
}

// checksumOf returns the line of a file, or nothing if that does not count.
func checksumOf(dir, name string) (string, error) {
	path := filepath.Join(dir, name)
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return "", err
	}
	f, err := asowner.Open(path)
	if err != nil {
		return "", err
	}
	sum := sha256.New()
	_, err = io.CopyN(sum, f, info.Size())
	return fmt.Sprintf("%x  %s\n", sum.Sum(nil), name), errors.Join(err, f.Close())
}

func writeChecksums(ctx context.Context, dir string) error {
	text, err := checksums(ctx, dir)
	if err != nil {
		return err
	}
	return files.WriteFile(filepath.Join(dir, fileChecksums), []byte(text), 0o644)
}

// checkFiles checks the bytes of a backup that no certificate covers.
func checkFiles(ctx context.Context, dir string) error {
	if id, err := machineid.Read(dir); err != nil {
		return err
	} else if id.Kind == "" && files.Exists(dir, machineid.File) {
		return advice.Refuse(repairBackup, "the file %s of %s is damaged", machineid.File, dir)
	}
	want, err := input.ReadText(filepath.Join(dir, fileChecksums), maxChecksums)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	have, err := checksums(ctx, dir)
	if err != nil {
		return err
	}
	if err := compareChecksums(string(want), have); err != nil {
		return advice.Refuse("copy that file back, or delete "+fileChecksums+" to rely on the certificates, which do prove the rows", "the files of %s differ from its %s: %w", dir, fileChecksums, err)
	}
	return nil
}

var checksumLine = regexp.MustCompile(`^([[:xdigit:]]{64})\s+\*?(?:\./)?(.+)$`)

// compareChecksums names the first difference between a list and the result of checksums. The list
// may have passed through an editor or sha256sum, so its order, spacing and comments do not count.
func compareChecksums(listed, actual string) error {
	sums := map[string]string{} // by name
	for line := range strings.Lines(actual) {
		sum, name, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "  ")
		sums[name] = sum
	}
	unlisted := maps.Clone(sums)
	for line := range strings.FieldsFuncSeq(listed, func(r rune) bool { return r == '\n' || r == '\r' }) {
		line = strings.TrimSpace(line)
		switch m := checksumLine.FindStringSubmatch(line); {
		case line == "" || line[0] == '#':
		case m == nil:
			return fmt.Errorf("the line %.100q is not a checksum and a name", line)
		case !strings.EqualFold(m[1], sums[m[2]]):
			return fmt.Errorf("%.200q is missing or has changed", m[2])
		default:
			delete(unlisted, m[2])
		}
	}
	if len(unlisted) > 0 {
		return fmt.Errorf("%q is not listed", slices.Min(slices.Collect(maps.Keys(unlisted))))
	}
	return nil
}
