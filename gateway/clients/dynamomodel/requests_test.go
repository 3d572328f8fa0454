package dynamomodel

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/schemas"
	"github.com/aws/aws-sdk-go-v2/service/dynamodbstreams"
	streamschemas "github.com/aws/aws-sdk-go-v2/service/dynamodbstreams/schemas"
)

// A gateway reads a parameter if a value of the wrong type gives a SerializationException. It knows an enum's value
// if that does not get the refusal that a made-up value gets. Anything else must be refused as not supported.
func TestEveryParameterIsServedOrRefused(t *testing.T) {
	t.Parallel()
	g := startGateway(t)
	for api, sdk := range map[string]reflect.Type{
		tablesAPI:  reflect.TypeFor[*dynamodb.Client](),
		streamsAPI: reflect.TypeFor[*dynamodbstreams.Client](),
	} {
		served := 0
		for method := range sdk.Methods() {
			if method.Name == "Options" {
				continue
			}
			if a := g.send(api+method.Name, `{}`); a.Code == "UnknownOperationException" {
				if api == streamsAPI {
					t.Errorf("%s is refused", method.Name)
				}
				continue
			}
			served++
			whole := parameter{g, api + method.Name, method.Name, func(value string) string { return value }}
			whole.checkMembers(method.Type.In(2).Elem())
		}
		if served == 0 {
			t.Errorf("no operation of %s was compared", api)
		}
	}
}

// An attribute's value is a union, whose members reflection does not show.
func TestEveryTypeOfAnAttributeIsServed(t *testing.T) {
	t.Parallel()
	g := startGateway(t)
	samples := map[string]string{"S": `"a"`, "N": `"1"`, "B": `"AQ=="`, "SS": `["a"]`, "NS": `["1"]`, "BS": `["AQ=="]`,
		"M": `{}`, "L": `[]`, "NULL": `true`, "BOOL": `true`}
	members := slices.Concat(slices.Collect(maps.Keys(schemas.AttributeValue.Members())),
		slices.Collect(maps.Keys(streamschemas.AttributeValue.Members())))
	if slices.Sort(members); !slices.Equal(slices.Compact(members), slices.Sorted(maps.Keys(samples))) {
		t.Fatalf("the SDK has the types %v", members)
	}
	for name, sample := range samples {
		g.do("PutItem", fmt.Sprintf(`{"TableName": "items", "Item": {"id": {"S": "a"}, "v": {%q: %s}}}`, name, sample))
	}
}

// parameter is a place in the requests of an operation.
type parameter struct {
	*gateway
	target, path string
	request      func(value string) string // returns one that has some JSON in that place
}

func (p parameter) try(value string) answer { return p.send(p.target, p.request(value)) }

// within returns a place in p's value. The format has one verb for the JSON there.
func (p parameter) within(step, format string) parameter {
	request := func(value string) string { return p.request(fmt.Sprintf(format, value)) }
	return parameter{p.gateway, p.target, p.path + step, request}
}

func (a answer) unsupported() bool {
	return a.Code == "ValidationException" && strings.Contains(a.Message, "not supported")
}

// needed has values for members of single structures; see siblings.
var needed = map[string]string{
	"BatchGetItemInput.RequestItems":   `{"items": {"Keys": [{"id": {"S": "a"}}]}}`,
	"BatchWriteItemInput.RequestItems": `{"items": [{"DeleteRequest": {"Key": {"id": {"S": "a"}}}}]}`,
	"QueryInput.KeyConditions":         `{"id": {"ComparisonOperator": "EQ", "AttributeValueList": [{"S": "a"}]}}`,
	"AttributeValueUpdate.Value":       `{"S": "a"}`,
}

// siblings returns the members of a structure, other than one, without which a request would fail before that one is
// looked at.
func (p parameter) siblings(of reflect.Type, but string) (members string) {
	usual := map[string]string{
		"TableName": `"items"`, "Key": `{"id": {"S": "a"}}`, "Item": `{"id": {"S": "a"}}`,
		"StreamArn": strconv.Quote(p.streamARN),
	}
	for field := range of.Fields() {
		if value := cmp.Or(usual[field.Name], needed[of.Name()+"."+field.Name]); value != "" && field.Name != but {
			members += fmt.Sprintf("%q: %s, ", field.Name, value)
		}
	}
	return members
}

func (p parameter) checkMembers(structure reflect.Type) {
	for field := range structure.Fields() {
		if field.IsExported() {
			format := "{" + p.siblings(structure, field.Name) + strconv.Quote(field.Name) + ": %s}"
			p.within("."+field.Name, format).check(field.Type)
		}
	}
}

func (p parameter) check(t reflect.Type) {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	wrong := `"text"`
	if t.Kind() == reflect.String {
		wrong = "1"
	}
	a := p.try(wrong)
	if a.unsupported() {
		return
	}
	if a.Code != "SerializationException" {
		p.Errorf("%s is ignored: %s gives %q %s", p.path, wrong, a.Code, a.Message)
		return
	}
	switch values := reflect.Zero(t).MethodByName("Values"); {
	case values.IsValid():
		p.checkEnum(values.Call(nil)[0])
	case t.Kind() == reflect.Struct && t != reflect.TypeFor[time.Time]():
		p.checkMembers(t)
	case t.Kind() == reflect.Slice:
		p.within("[]", "[%s]").check(t.Elem())
	case t.Kind() == reflect.Map:
		p.within("{}", `{"items": %s}`).check(t.Elem())
	}
}

func (p parameter) checkEnum(values reflect.Value) {
	const madeUp = "MADE_UP"
	refusal := p.try(strconv.Quote(madeUp))
	if refusal.unsupported() {
		return
	}
	if !strings.Contains(refusal.Message, madeUp) {
		p.Errorf("%s is not checked: a made-up value gives %q %s", p.path, refusal.Code, refusal.Message)
		return
	}
	for _, value := range values.Seq2() {
		a := p.try(strconv.Quote(value.String()))
		if a.Message == strings.ReplaceAll(refusal.Message, madeUp, value.String()) {
			p.Errorf("%s lacks the value %s: %s", p.path, value, a.Message)
		}
	}
}
