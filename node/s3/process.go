package s3

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/tagma-db/tagma/internal/base/input"
)

const (
	processName   = "the profile's credential_process"
	processStalls = 30 // stall limits for which it may run, because it may wait for a person
)

// processError is a fault of a credential_process. It quotes none of the output.
type processError string

func (e processError) Error() string { return string(e) }

const errProcessHangs processError = "the command does not end"

// process is a credential_process. Unlike the SDK's, it bounds the output, and needs no "Version" in it.
type process struct {
	ctx      context.Context // of the command, because the SDK's cache never cancels a retrieval
	commands [][]string      // one or two, in the order to try
	limit    time.Duration   // of each
}

// commandLines returns the ways to run the two readings of a setting: with the shell if there is one,
// as v0.5 does, and, if that means something else, split at spaces, as v0.4 does.
func commandLines(whole, word string) [][]string {
	first := strings.Fields(whole) // Tagma's container image has no shell
	if runtime.GOOS == "windows" {
		first = []string{"cmd.exe", "/C", whole}
	} else if _, err := exec.LookPath("sh"); err == nil {
		first = []string{"sh", "-c", whole}
	}
	if split := strings.Fields(word); len(split) > 1 && strings.ContainsAny(whole, "\"'`\\$&|;<>(){}[]*?~#\n") {
		return [][]string{first, split}
	}
	return [][]string{first}
}

func (p process) Retrieve(context.Context) (aws.Credentials, error) {
	keys, err := p.run(p.commands[0])
	if err != nil && len(p.commands) > 1 && !errors.Is(err, errProcessHangs) {
		if keys, err := p.run(p.commands[1]); err == nil {
			return keys, nil
		}
	}
	return keys, err
}

func (p process) run(words []string) (aws.Credentials, error) {
	output, err := p.output(words)
	if err != nil {
		return aws.Credentials{}, err
	}
	var answer struct {
		AccessKeyID, SecretAccessKey, SessionToken string
		Expiration                                 time.Time
	}
	switch err := json.Unmarshal(output, &answer); {
	case errors.As(err, new(*time.ParseError)):
		return aws.Credentials{}, processError("its Expiration does not have the form 2030-01-31T12:00:00Z")
	case err != nil:
		return aws.Credentials{}, processError("what it provides is invalid JSON")
	case answer.AccessKeyID == "" || answer.SecretAccessKey == "":
		return aws.Credentials{}, processError("its output lacks AccessKeyId or SecretAccessKey")
	}
	return aws.Credentials{AccessKeyID: answer.AccessKeyID, SecretAccessKey: answer.SecretAccessKey, SessionToken: answer.SessionToken,
		CanExpire: !answer.Expiration.IsZero(), Expires: answer.Expiration}, nil
}

func (p process) output(words []string) ([]byte, error) {
	if len(words) == 0 {
		return nil, exec.ErrNotFound
	}
	ctx, cancel := context.WithTimeoutCause(p.ctx, p.limit, errProcessHangs)
	defer cancel()
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Stdin, cmd.Stderr = os.Stdin, os.Stderr // it may ask for a code
	pipe, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	} else if err := cmd.Start(); err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	defer context.AfterFunc(ctx, func() { _ = pipe.Close() })() // its children may keep the pipe open
	output, err := io.ReadAll(input.Text(input.Limit(pipe, maxInput), nil))
	if err != nil && ctx.Err() == nil {
		cancel()
		_ = cmd.Wait() // it was killed
		return nil, err
	}
	if err = errors.Join(cmd.Wait(), err); err != nil && ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return output, err
}
