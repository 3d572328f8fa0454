//go:build root

package scratch

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/files"
)

func TestRootGivesNothingToWhoeverTakesTheName(t *testing.T) {
	const user = 54321
	for madeBefore, want := range map[bool]uint32{true: user, false: 0} {
		dir := filepath.Join(t.TempDir(), "backup")
		takeName := func(now bool) error {
			if !now {
				return nil
			}
			return errors.Join(os.Mkdir(dir, 0o700), os.Chown(dir, user, user))
		}
		err := errors.Join(takeName(madeBefore), CreateDir(dir, func(work string) error {
			return errors.Join(takeName(!madeBefore), os.WriteFile(filepath.Join(work, "data"), nil, 0o600))
		}))
		var stat syscall.Stat_t
		if err := errors.Join(err, syscall.Stat(filepath.Join(dir, "data"), &stat)); err != nil || stat.Uid != want {
			t.Errorf("directory made before the command: %v; the data belongs to user %d, want %d: %v", madeBefore, stat.Uid, want, err)
		}
	}
}

func TestRootWritesNothingIntoASubstituteForItsScratch(t *testing.T) {
	const user = 54321
	home := t.TempDir()
	noError(t, os.Chown(home, user, user))
	err := With(filepath.Join(home, "restored"), func(work string) error {
		scratch := filepath.Dir(work)
		noError(t, errors.Join(os.Rename(scratch, filepath.Join(home, "taken")), os.MkdirAll(work, 0o700), os.Chown(scratch, user, user), os.Chown(work, user, user)))
		key := filepath.Join(work, files.KeyFile)
		err := files.WriteFile(key, nil, 0o600)
		if pathExists(key) {
			t.Error("the key is in the user's directory")
		}
		return err
	})
	if err == nil || !strings.Contains(err.Error(), "moved or replaced") {
		t.Errorf("got %v", err)
	}
}
