package expr

import (
	"maps"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
)

const (
	maxPlaceholder   = 255     // bytes of a key of ExpressionAttributeNames or ExpressionAttributeValues
	maxSubstitutions = 2 << 20 // bytes of both together
)

// Env has the placeholders of a request, and records which of them its expressions use.
type Env struct {
	names  map[string]string
	values attr.Map
	used   map[string]bool
}

// NewEnv checks ExpressionAttributeNames and ExpressionAttributeValues. A nil map was not given.
func NewEnv(names map[string]string, values attr.JSONMap) (*Env, error) {
	if err := checkPlaceholders("ExpressionAttributeNames", '#', names); err != nil {
		return nil, err
	} else if err := checkPlaceholders("ExpressionAttributeValues", ':', values); err != nil {
		return nil, err
	}
	e, size := &Env{names: names, values: attr.Map{}, used: map[string]bool{}}, 0
	for key, name := range names {
		if name == "" {
			return nil, apierr.Invalid("ExpressionAttributeNames contains invalid value: Empty attribute name for key %s", key)
		} else if len(name) > attr.MaxName {
			return nil, attr.ErrLongName
		}
		size += len(key) + len(name)
	}
	for key, given := range values {
		v, err := given.Value()
		if err != nil {
			return nil, apierr.Invalid("ExpressionAttributeValues contains invalid value: %s for key %s", err.(*apierr.Error).Message, key)
		}
		e.values[key] = v
	}
	if size+e.values.Size() > maxSubstitutions {
		return nil, apierr.Invalid("ExpressionAttributeNames and ExpressionAttributeValues together exceed the maximum size of %d bytes", maxSubstitutions)
	}
	return e, nil
}

func checkPlaceholders[V string | attr.JSON](parameter string, mark byte, given map[string]V) error {
	if given != nil && len(given) == 0 {
		return apierr.Invalid("%s must not be empty", parameter)
	}
	for key := range given {
		if len(key) > maxPlaceholder {
			return apierr.Invalid("%s contains invalid key: The expression attribute map contains a key that is too long; size of key: %d", parameter, len(key))
		} else if len(key) < 2 || key[0] != mark || wordLength(key[1:]) != len(key)-1 {
			return apierr.Invalid("%s contains invalid key: Syntax error; key: %q", parameter, key)
		}
	}
	return nil
}

// CheckUsed refuses placeholders that no expression has used. Call it after parsing them all.
func (e *Env) CheckUsed() error {
	if len(e.used) == len(e.names)+len(e.values) {
		return nil
	}
	parameter, keys := "ExpressionAttributeNames", e.unused(slices.Sorted(maps.Keys(e.names)))
	if keys == "" {
		parameter, keys = "ExpressionAttributeValues", e.unused(slices.Sorted(maps.Keys(e.values)))
	}
	return apierr.Invalid("Value provided in %s unused in expressions: keys: {%s}", parameter, keys)
}

func (e *Env) unused(keys []string) string {
	return strings.Join(slices.DeleteFunc(keys, func(key string) bool { return e.used[key] }), ", ")
}

// Condition parses the text of a parameter such as FilterExpression.
func (e *Env) Condition(parameter, text string) (*Condition, error) {
	return parse(e, parameter, text, (*parser).disjunction)
}

// Update parses an UpdateExpression.
func (e *Env) Update(text string) (*Update, error) {
	return parse(e, "UpdateExpression", text, (*parser).update)
}

// Projection parses a ProjectionExpression.
func (e *Env) Projection(text string) (*Projection, error) {
	return parse(e, "ProjectionExpression", text, (*parser).projection)
}
