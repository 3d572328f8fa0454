package testcluster

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"io"
	"io/fs"
	"testing"
)

// Unzip returns the entries of an archive of `tagma debug zip` by name, and decompresses its profiles.
func Unzip(t testing.TB, path string) map[string]string {
	t.Helper()
	archive, err := zip.OpenReader(path)
	check(t, err)
	entries := map[string]string{}
	for _, f := range archive.File {
		content, err := fs.ReadFile(archive, f.Name)
		check(t, err)
		if profile, err := gzip.NewReader(bytes.NewReader(content)); err == nil {
			content, err = io.ReadAll(profile)
			check(t, err)
		}
		entries[f.Name] = string(content)
	}
	check(t, archive.Close())
	return entries
}
