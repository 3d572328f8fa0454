package s3

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"

	"github.com/tagma-db/tagma/internal/base/input"
)

const (
	processName   = "the profile's credential_process"
	processStalls = 30 // stall limits for which it may run, because it may wait for a person
)

var errProcessHangs = errors.New("the command does not end")

// process is the SDK's credential_process with a limit on the output. It also runs without a shell,
// which Tagma's container image lacks.
type process struct {
	ctx     context.Context // of the command, because the SDK's cache never cancels a retrieval
	command string
	limit   time.Duration
}

func (p process) Retrieve(context.Context) (aws.Credentials, error) {
	ctx, abort := context.WithCancelCause(p.ctx)
	defer abort(nil)
	ctx, cancel := context.WithTimeoutCause(ctx, p.limit, errProcessHangs)
	defer cancel()
	build := processcreds.NewCommandBuilderFunc(func(ctx context.Context) (*exec.Cmd, error) {
		words := strings.Fields(p.command)
		if runtime.GOOS == "windows" {
			words = []string{"cmd.exe", "/C", p.command}
		} else if _, err := exec.LookPath("sh"); err == nil || len(words) == 0 {
			words = []string{"sh", "-c", p.command}
		}
		cmd := exec.CommandContext(ctx, words[0], words[1:]...)
		cmd.Stdin, cmd.Stderr = os.Stdin, os.Stderr // it may ask for a code
		cmd.Stdout = &outputLimit{abort: abort}
		cmd.WaitDelay = 10 * time.Second // its children may keep the pipe open
		return cmd, nil
	})
	keys, err := processcreds.NewProviderCommand(build, func(o *processcreds.Options) { o.Timeout = -1 }).Retrieve(ctx)
	if err != nil {
		return aws.Credentials{}, cmp.Or(context.Cause(ctx), err)
	}
	return keys, nil
}

// outputLimit ends a process that prints more than maxInput bytes. The SDK keeps only what this has accepted.
type outputLimit struct {
	abort   context.CancelCauseFunc
	written int
}

func (l *outputLimit) Write(b []byte) (int, error) {
	if l.written += len(b); l.written > maxInput {
		l.abort(input.LimitError(maxInput))
		return 0, input.LimitError(maxInput)
	}
	return len(b), nil
}
