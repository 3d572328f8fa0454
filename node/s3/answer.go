package s3

import (
	"cmp"
	"encoding/xml"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// Codes of S3's errors.
const (
	noSuchKey    = "NoSuchKey"
	noSuchBucket = "NoSuchBucket"
	accessDenied = "AccessDenied"
)

var errMalformed = errors.New("the response is malformed")

// answerIn returns the code and the status with which a service has refused, or their zero values.
func answerIn(err error) (code string, status int) {
	if refusal, ok := errors.AsType[smithy.APIError](err); ok {
		code = refusal.ErrorCode()
	}
	if response, ok := errors.AsType[*smithyhttp.ResponseError](err); ok {
		status = response.HTTPStatusCode()
	}
	return code, status
}

// storeError is the store's refusal of a request. It is the zero value for any other error.
type storeError struct {
	code   string
	status int
}

// refusalIn takes the code from the status if the response has none, as that to a HEAD or a proxy's does.
func refusalIn(err error) storeError {
	code, status := answerIn(err)
	call, ok := errors.AsType[*smithy.OperationError](err)
	if !ok || status < http.StatusMultipleChoices || errors.As(err, new(cutShort)) {
		return storeError{}
	}
	if code == "" {
		code = cmp.Or(strings.ReplaceAll(http.StatusText(status), " ", ""), "Unknown")
	}
	switch {
	case code == "Forbidden":
		code = accessDenied
	case code == "NotFound" && strings.HasPrefix(call.OperationName, "List"):
		code = noSuchBucket
	case code == "NotFound":
		code = noSuchKey
	}
	return storeError{code, status}
}

// causeIn returns why a request has failed that the store has not refused. It leaves out
// what the SDK adds, which quotes the URL and parts of the response.
func causeIn(err error) error {
	if cut, ok := errors.AsType[cutShort](err); ok {
		return cut.error
	} else if request, ok := errors.AsType[*url.Error](err); ok {
		return request.Err
	} else if errors.As(err, new(*smithy.DeserializationError)) || errors.As(err, new(*xml.SyntaxError)) {
		return errMalformed
	} else if response, ok := errors.AsType[*smithyhttp.ResponseError](err); ok {
		return response.Err
	}
	return err
}
