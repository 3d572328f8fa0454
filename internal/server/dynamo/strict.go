package dynamo

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"maps"

	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
)

// strict is typed for an operation that defines a table. DynamoDB keeps gaining parameters for those,
// and an application would rely on the effect of one that was accepted and ignored.
func strict[In, Out any](f func(*call, context.Context, *In) (Out, error)) operation {
	run := typed(f)
	return func(c *call, ctx context.Context, body []byte) ([]byte, error) {
		if err := reserveRequest(ctx, body); err != nil { // for checkParameters, which decodes its own copy
			return nil, err
		}
		if err := checkParameters[In](body); err != nil {
			return nil, err
		}
		return run(c, ctx, body)
	}
}

// checkParameters refuses a parameter, at any depth, that In lacks and that is not empty. It leaves other faults to typed.
func checkParameters[In any](body []byte) error {
	var tree any
	whole := json.NewDecoder(bytes.NewReader(body))
	whole.UseNumber() // a rounded number could overflow its field, and that error would hide the later ones
	if whole.Decode(&tree) == nil {
		dropEmpty(tree)
	}
	err := input.DecodeJSON(bytes.NewReader(encode(tree)), new(In))
	if name, unknown := errors.AsType[input.UnknownFieldError](err); unknown {
		return apierr.Invalid("The parameter %.300q is not supported. Leave it out.", string(name))
	}
	return nil
}

// dropEmpty removes the members that ask for nothing from a decoded JSON value, and reports whether that does so too.
func dropEmpty(value any) (empty bool) {
	switch value := value.(type) {
	case map[string]any:
		maps.DeleteFunc(value, func(_ string, member any) bool { return dropEmpty(member) })
		return len(value) == 0
	case []any:
		for _, element := range value {
			dropEmpty(element)
		}
		return len(value) == 0
	}
	return value == nil || value == "" || value == false
}
