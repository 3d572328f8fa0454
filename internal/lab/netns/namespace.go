package netns

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// namespace is a network namespace. It exists while its file is open or a process is in it.
type namespace struct{ file *os.File }

// path names the namespace to other programs.
func (ns *namespace) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), ns.file.Fd()) }

// run runs a program in the namespace to its end.
func (ns *namespace) run(input, program string, args ...string) error {
	var output bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), &output, &output
	err := ns.do(cmd.Start)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return fmt.Errorf("%s with input %q: %w: %s", cmd, input, err, bytes.TrimSpace(output.Bytes()))
	}
	return nil
}
