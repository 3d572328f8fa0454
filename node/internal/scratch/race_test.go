package scratch

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

func TestLoserOfARaceHasChangedNothing(t *testing.T) {
	write := func(path string) error { return files.WriteFile(path, nil, 0o600) }
	create := func(dir string) error {
		return CreateDir(dir, func(work string) error { return write(filepath.Join(work, "data")) })
	}
	for want, race := range map[string]func(path string) error{
		"something else has written": func(dir string) error { return CreateDir(dir, func(string) error { return create(dir) }) },
		"exists and is not empty":    func(dir string) error { return errors.Join(create(dir), create(dir)) },
		"file already exists":        func(path string) error { return errors.Join(write(path), write(path)) },
	} {
		var r outcome.Record
		path := filepath.Join(t.TempDir(), "backup")
		outcome.Watch(outcome.With(t.Context(), &r), path, filepath.Join(path, "data"), path+"2")
		lost := race(path)
		if v := r.Judge(lost); v.Code != outcome.ExitFailed || !strings.Contains(v.Cause, want) {
			t.Errorf("%s: %+v", want, v)
		}
		if v := r.Judge(errors.Join(lost, write(path+"2"))); !strings.HasSuffix(v.Cause, "already changed "+path+"2") {
			t.Errorf("%s, with a change elsewhere: %+v", want, v)
		}
	}
}
