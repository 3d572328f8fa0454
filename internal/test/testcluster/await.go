package testcluster

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// T is the part of testing.TB that an Example function can provide too.
type T interface {
	Helper()
	Cleanup(func())
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
	TempDir() string
}

// Await polls until condition returns nil. After testenv.Patience, it fails the test with
// the last error.
func Await(t T, condition func() error) {
	t.Helper()
	if err := await(condition); err != nil {
		t.Fatalf("timed out: %v", err)
	}
}

func await(condition func() error) error {
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience())
	defer cancel()
	return launch.Await(ctx, condition)
}

// Until is Await for a condition that has no error to report.
func Until(t T, what string, holds func() bool) {
	t.Helper()
	Await(t, func() error {
		if !holds() {
			return errors.New(what)
		}
		return nil
	})
}

func check(t T, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%v", err)
	}
}
