package files

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestOutputReplacesAFileOnlyWhenComplete(t *testing.T) {
	dir := t.TempDir()
	path, link := filepath.Join(dir, "file"), filepath.Join(dir, "link")
	expect := func(err error, want string) {
		t.Helper()
		got, errRead := os.ReadFile(path)
		if err != nil || errRead != nil || string(got) != want {
			t.Fatalf("the file has %.20q, want %q: %v, %v", got, want, err, errRead)
		}
	}
	expect(errors.Join(WriteOutput(path, []byte("first")), os.Chmod(path, 0o600)), "first")
	failure := StreamOutput(path, func(out io.Writer) error {
		_, err := out.Write(make([]byte, 1<<16))
		expect(err, "first")
		return io.ErrClosedPipe
	})
	if left, _ := os.ReadDir(dir); !errors.Is(failure, io.ErrClosedPipe) || len(left) != 1 {
		t.Errorf("a failure gives %v, and leaves %v", failure, left)
	}
	expect(nil, "first")
	expect(WriteOutput(path, []byte("second")), "second")
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("a private file has become %v: %v", info, err)
	}
	expect(errors.Join(os.Symlink(path, link), WriteOutput(link, []byte("third"))), "third")
}

// A short output is written only by the last flush, whose failure must keep the file from getting its name.
func TestOutputReportsAFailureOfItsLastWrite(t *testing.T) {
	reader, writer := io.Pipe()
	reader.CloseWithError(io.ErrShortWrite)
	err := buffered(writer, func(out io.Writer) error {
		_, err := out.Write([]byte("short"))
		return err
	})
	if !errors.Is(err, io.ErrShortWrite) {
		t.Errorf("the output ends with %v", err)
	}
}
