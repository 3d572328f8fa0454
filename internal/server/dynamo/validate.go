package dynamo

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/expr"
)

// violations collects the constraints of the API's model that a request breaks. DynamoDB reports those together, before any other fault.
type violations []string

// maxViolations bounds the list, which a long request could otherwise make much longer than itself.
const maxViolations = 16

// add takes the value as it is shown: quoted, "null", or empty if it is not shown.
func (v *violations) add(value, at, constraint string) {
	if len(*v) < maxViolations {
		*v = append(*v, fmt.Sprintf("%s at '%s' failed to satisfy constraint: %s", strings.TrimSpace("Value "+value), at, constraint))
	}
}

func quote[T string | int64](value T) string { return fmt.Sprintf("'%.1024s'", fmt.Sprint(value)) }

func (v *violations) required(at string, given bool) bool {
	if !given {
		v.add("null", at, "Member must not be null")
	}
	return given
}

// enum lets the empty value pass, which stands for none.
func (v *violations) enum(at, value string, allowed ...string) {
	if value != "" && !slices.Contains(allowed, value) {
		v.add(quote(value), at, "Member must satisfy enum value set: ["+strings.Join(allowed, ", ")+"]")
	}
}

func (v *violations) bounds(shown, at, of string, n, least, most int64) {
	if n < least {
		v.add(shown, at, fmt.Sprintf("Member must have %s greater than or equal to %d", of, least))
	} else if n > most {
		v.add(shown, at, fmt.Sprintf("Member must have %s less than or equal to %d", of, most))
	}
}

// number lets nil pass.
func (v *violations) number(at string, n *int64, least, most int64) {
	if n != nil {
		v.bounds(quote(*n), at, "value", *n, least, most)
	}
}

func (v *violations) text(at, value string, least, most int64) {
	if n := int64(len([]rune(value))); n < least || n > most {
		v.bounds(quote(value), at, "length", n, least, most)
	}
}

// list checks the length of a list that is required.
func list[T any](v *violations, at string, elements []T, least, most int64) {
	if v.required(at, elements != nil) {
		v.bounds(summary(len(elements)), at, "length", int64(len(elements)), least, most)
	}
}

// summary shows a list of some length.
func summary(length int) string {
	if length == 0 {
		return "'[]'"
	}
	return fmt.Sprintf("'[%d elements]'", length)
}

// name checks that of a table or index.
func (v *violations) name(at, name string) {
	const least, most = 3, 255
	valid := func(r rune) bool {
		return r == '_' || r == '.' || r == '-' || ('0' <= r && r <= '9') || ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z')
	}
	if strings.TrimFunc(name, valid) != "" {
		v.add(quote(name), at, "Member must satisfy regular expression pattern: [a-zA-Z0-9_.-]+")
	}
	if name == "" {
		v.text(at, name, 1, most)
	} else {
		v.text(at, name, least, most)
	}
}

func (v *violations) err() error {
	switch len(*v) {
	case 0:
		return nil
	case 1:
		return apierr.Invalid("1 validation error detected: %s", (*v)[0])
	}
	return apierr.Invalid("%d validation errors detected: %s", len(*v), strings.Join(*v, "; "))
}

// tableName checks the name or ARN of a table, and returns the name.
func tableName(given *string) (string, error) {
	var v violations
	if !v.required("tableName", given != nil) {
		return "", v.err()
	}
	name := *given
	if strings.HasPrefix(name, arnPrefix) {
		var err error
		if name, err = nameInARN(name); err != nil {
			return "", err
		}
	}
	v.name("tableName", name)
	return name, v.err()
}

const arnPrefix = "arn:"

// nameInARN reads arn:PARTITION:dynamodb:REGION:ACCOUNT:table/NAME. It ignores the region, but never takes another account's table for ours.
func nameInARN(arn string) (string, error) {
	const advice = "Use the ARN that DescribeTable reports."
	fields := strings.SplitN(arn, ":", 6)
	if !strings.HasPrefix(arn, arnPrefix) || len(fields) < 6 || fields[2] != "dynamodb" || !strings.HasPrefix(fields[5], "table/") {
		return "", apierr.Invalid("Invalid TableArn: %s. "+advice, arn)
	} else if fields[4] != account {
		return "", apierr.New(apierr.AccessDenied, "The table %s belongs to another account than %s. "+advice, arn, account)
	}
	return strings.TrimPrefix(fields[5], "table/"), nil
}

// placeholders are those of a request's expressions.
type placeholders struct {
	ExpressionAttributeNames  map[string]string `json:",omitzero"`
	ExpressionAttributeValues attr.JSONMap      `json:",omitzero"`
}

// parameter says whether a request has one.
type parameter struct {
	name  string
	given bool
}

func givenOf(parameters []parameter) (names []string) {
	for _, p := range parameters {
		if p.given {
			names = append(names, p.name)
		}
	}
	return names
}

// env checks that a request uses either its operation's expressions or their legacy forms, and returns its placeholders.
func (p *placeholders) env(expressions, legacy []parameter) (*expr.Env, error) {
	given, givenLegacy := givenOf(expressions), givenOf(legacy)
	switch {
	case given != nil && givenLegacy != nil:
		return nil, apierr.Invalid("Can not use both expression and non-expression parameters in the same request: Non-expression parameters: {%s} Expression parameters: {%s}",
			strings.Join(givenLegacy, ", "), strings.Join(given, ", "))
	case given == nil && p.ExpressionAttributeNames != nil:
		return nil, apierr.Invalid("ExpressionAttributeNames can only be specified when using expressions")
	case given == nil && p.ExpressionAttributeValues != nil:
		var missing []string
		for _, e := range expressions {
			missing = append(missing, e.name+" is null")
		}
		return nil, apierr.Invalid("ExpressionAttributeValues can only be specified when using expressions: %s", strings.Join(missing, ", "))
	}
	return expr.NewEnv(p.ExpressionAttributeNames, p.ExpressionAttributeValues)
}

// condition parses an expression that may be missing, or else its legacy form.
func condition(env *expr.Env, name string, text *string, legacy expr.LegacyConditions, joiner string) (*expr.Condition, error) {
	if text != nil {
		return env.Condition(name, *text)
	}
	return legacy.Condition(joiner)
}

// selection is the parameters with which a read names attributes.
type selection struct {
	ProjectionExpression *string  `json:",omitzero"`
	AttributesToGet      []string `json:",omitzero"`
}

func (s *selection) projection(env *expr.Env) (*expr.Projection, error) {
	if s.ProjectionExpression != nil {
		return env.Projection(*s.ProjectionExpression)
	}
	return expr.LegacyProjection(s.AttributesToGet)
}
