package s3

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os/exec"
	"strings"

	awsretry "github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go"

	"github.com/tagma-db/tagma/internal/base/input"
)

// credentialError is the failure of a source. Its text never repeats the source's answer, which may have a secret.
type credentialError struct {
	source string
	err    error
}

func (e *credentialError) Error() string {
	return fmt.Sprintf("cannot get S3 credentials from %s: %s", e.source, e.cause())
}

func (e *credentialError) cause() string {
	service := "it"
	if call, ok := errors.AsType[*smithy.OperationError](e.err); ok && call.ServiceID == sts.ServiceID {
		service = "STS"
	}
	if request, ok := errors.AsType[*url.Error](e.err); ok {
		return fmt.Sprintf("%s cannot be reached: %.300v", service, request.Err)
	} else if file, ok := errors.AsType[*fs.PathError](e.err); ok {
		return file.Error()
	} else if limit, ok := errors.AsType[input.LimitError](e.err); ok {
		return "what it provides is larger than " + input.Size(int(limit))
	} else if errors.Is(e.err, errProcessHangs) {
		return errProcessHangs.Error()
	} else if exit, ok := errors.AsType[*exec.ExitError](e.err); ok {
		return "the command has ended with " + exit.Error()
	} else if start, ok := errors.AsType[*exec.Error](e.err); ok {
		return start.Error()
	}
	switch code, status := answerIn(e.err); {
	case code != "":
		return fmt.Sprintf("%s answers %.60q (HTTP %d)", service, code, status)
	case status >= http.StatusMultipleChoices:
		return fmt.Sprintf("%s answers HTTP %d", service, status)
	case e.timedOut():
		return service + " does not answer"
	}
	if errors.As(e.err, new(*processcreds.ProviderError)) {
		return `what it provides is invalid: it must be JSON with "Version": 1, AccessKeyId and SecretAccessKey, and any Expiration in RFC 3339`
	}
	return "what it provides is invalid or has expired"
}

func (e *credentialError) timedOut() bool { return errors.Is(e.err, context.DeadlineExceeded) }

// transient follows AWS's tools, and adds the codes with which STS asks for a retry.
func (e *credentialError) transient() bool {
	code, status := answerIn(e.err)
	if _, local := errors.AsType[*fs.PathError](e.err); local || untrusted(e.err) || errors.As(e.err, new(input.LimitError)) {
		return false
	}
	return code == "IDPCommunicationError" || status == http.StatusTooManyRequests || awsretry.IsErrorRetryables(awsretry.DefaultRetryables).IsErrorRetryable(e.err).Bool()
}

func (e *credentialError) explain() error {
	next := "check that source, for example with `aws sts get-caller-identity`, and repeat the command"
	if strings.Contains(e.source, ssoName) {
		next = "run `aws sso login`, and repeat the command"
	}
	return inaccessible(next, "%v", e)
}
