package expr

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
)

// maxLegacyNames bounds AttributesToGet and AttributeUpdates, to about what the longest expression can name.
const maxLegacyNames = maxExpression / 2

// LegacyConditions is Expected, KeyConditions, QueryFilter or ScanFilter, by the names of attributes.
type LegacyConditions map[string]LegacyCondition

// LegacyCondition is a condition on one attribute. Only Expected has Value and Exists.
type LegacyCondition struct {
	ComparisonOperator string      `json:",omitzero"`
	AttributeValueList []attr.JSON `json:",omitzero"`
	Value              *attr.JSON  `json:",omitzero"`
	Exists             *bool       `json:",omitzero"`
}

// legacyOperators has the meaning of each ComparisonOperator.
var legacyOperators = map[string]struct {
	operator    Operator
	negated     bool
	least, most int         // values
	types       []attr.Type // that those may have
}{
	"EQ":           {Equal, false, 1, 1, attr.Types},
	"NE":           {notEqual, false, 1, 1, attr.Types},
	"LT":           {Less, false, 1, 1, orderedTypes},
	"LE":           {LessOrEqual, false, 1, 1, orderedTypes},
	"GT":           {Greater, false, 1, 1, orderedTypes},
	"GE":           {GreaterOrEqual, false, 1, 1, orderedTypes},
	"BETWEEN":      {Between, false, 2, 2, orderedTypes},
	"IN":           {in, false, 1, maxChoices, orderedTypes},
	"NULL":         {notExists, false, 0, 0, nil},
	"NOT_NULL":     {exists, false, 0, 0, nil},
	"BEGINS_WITH":  {BeginsWith, false, 1, 1, []attr.Type{attr.TypeString, attr.TypeBinary}},
	"CONTAINS":     {contains, false, 1, 1, elementTypes},
	"NOT_CONTAINS": {contains, true, 1, 1, elementTypes},
}

var elementTypes = append([]attr.Type{attr.TypeBool, attr.TypeNull}, orderedTypes...)

// Condition joins the conditions by a ConditionalOperator, which may be empty. It is nil if there are none.
func (all LegacyConditions) Condition(joiner string) (*Condition, error) {
	if joiner != "" && len(all) < 2 {
		return nil, apierr.InvalidValue("ConditionalOperator can only be used when Filter or Expected has two or more elements")
	} else if len(all) > maxOperators {
		return nil, apierr.InvalidValue("A request can have at most %d conditions", maxOperators)
	} else if len(all) == 0 {
		return nil, nil
	}
	c := &Condition{operator: cmp.Or(Operator(joiner), and)}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		given, err := all[name].withOperator(name)
		if err != nil {
			return nil, err
		}
		term, err := given.condition(name)
		if err != nil {
			return nil, err
		}
		c.terms = append(c.terms, term)
	}
	return c, nil
}

// withOperator expresses Value and Exists by a ComparisonOperator.
func (c LegacyCondition) withOperator(name string) (LegacyCondition, error) {
	absent := c.Exists != nil && !*c.Exists
	switch {
	case name == "":
		return c, apierr.InvalidValue("Empty attribute name")
	case len(name) > attr.MaxName:
		return c, attr.ErrLongName
	case c.Value != nil && c.AttributeValueList != nil:
		return c, apierr.InvalidValue("Value and AttributeValueList cannot be used together for Attribute: %s", name)
	case c.ComparisonOperator != "" && c.Exists != nil:
		return c, apierr.InvalidValue("Exists and ComparisonOperator cannot be used together for Attribute: %s", name)
	case c.ComparisonOperator != "":
	case c.AttributeValueList != nil:
		return c, apierr.InvalidValue("AttributeValueList can only be used with a ComparisonOperator for Attribute: %s", name)
	case absent && c.Value != nil:
		return c, apierr.InvalidValue("Value cannot be used when Exists is false for Attribute: %s", name)
	case absent:
		c.ComparisonOperator = "NULL"
	case c.Value == nil:
		return c, apierr.InvalidValue("Value must be provided when Exists is true for Attribute: %s", name)
	default:
		c.ComparisonOperator = "EQ"
	}
	if c.Value != nil {
		c.AttributeValueList = []attr.JSON{*c.Value}
	}
	return c, nil
}

func (c LegacyCondition) condition(name string) (*Condition, error) {
	meaning, known := legacyOperators[c.ComparisonOperator]
	if !known {
		return nil, apierr.InvalidValue("Unknown ComparisonOperator %s for Attribute: %s", c.ComparisonOperator, name)
	} else if count := len(c.AttributeValueList); count < meaning.least || count > meaning.most {
		return nil, apierr.InvalidValue("Invalid number of argument(s) for the %s ComparisonOperator", c.ComparisonOperator)
	}
	term := &Condition{operator: meaning.operator, operands: []operand{{path: path{{name: name}}}}}
	for _, given := range c.AttributeValueList {
		v, err := given.Value()
		if err != nil {
			return nil, err
		} else if !slices.Contains(meaning.types, v.Type()) {
			return nil, apierr.InvalidValue("ComparisonOperator %s is not valid for %s AttributeValue type", c.ComparisonOperator, v.Type())
		}
		term.operands = append(term.operands, operand{constant: v})
	}
	if fault := term.checkBounds(); fault != "" {
		return nil, apierr.InvalidValue("%s", fault)
	}
	if meaning.negated { // unlike NOT in an expression, this is false of a missing attribute
		present := &Condition{operator: exists, operands: term.operands[:1]}
		return &Condition{operator: and, terms: []*Condition{{operator: not, terms: []*Condition{term}}, present}}, nil
	}
	return term, nil
}

// LegacyUpdates is AttributeUpdates, by the names of attributes.
type LegacyUpdates map[string]struct {
	Action string     `json:",omitzero"`
	Value  *attr.JSON `json:",omitzero"`
}

// Update returns the same changes as an Update.
func (all LegacyUpdates) Update() (_ *Update, err error) {
	if err := checkLegacyNames("AttributeUpdates", slices.Collect(maps.Keys(all))); err != nil {
		return nil, err
	}
	u := new(Update)
	for name, given := range all {
		a := &action{verb: verb(given.Action)}
		if given.Value != nil {
			if a.value.constant, err = given.Value.Value(); err != nil {
				return nil, err
			}
		}
		switch v := a.value.constant; {
		case v == nil && a.verb == verbDelete:
			a.verb = verbRemove
		case v == nil:
			return nil, apierr.InvalidValue("Only DELETE action is allowed when no attribute value is specified")
		case given.Action == "" || given.Action == "PUT":
			a.verb = verbSet
		case a.verb != verbAdd && a.verb != verbDelete:
			return nil, apierr.InvalidValue("Unknown Action %s for Attribute: %s", given.Action, name)
		case a.verb == verbAdd && (v.Type() == attr.TypeNumber || v.Type() == attr.TypeList):
		case !slices.Contains(setTypes, v.Type()):
			return nil, apierr.InvalidValue("%s action with value is not supported for the type %s", a.verb, v.Type())
		}
		u.add(path{{name: name}}, a) // the names differ
	}
	return u, nil
}

// LegacyProjection returns the Projection of AttributesToGet, or nil if that is nil.
func LegacyProjection(names []string) (*Projection, error) {
	if names == nil {
		return nil, nil
	} else if len(names) == 0 {
		return nil, apierr.InvalidValue("AttributesToGet must not be empty")
	} else if err := checkLegacyNames("AttributesToGet", names); err != nil {
		return nil, err
	}
	p := new(Projection)
	for _, name := range names {
		if _, fault := p.paths.add(path{{name: name}}); fault != "" {
			return nil, apierr.InvalidValue("Duplicate value in attribute name: %s", name)
		}
	}
	return p, nil
}

func checkLegacyNames(parameter string, names []string) error {
	if len(names) > maxLegacyNames {
		return apierr.InvalidValue("%s can have at most %d attributes", parameter, maxLegacyNames)
	} else if slices.Contains(names, "") {
		return apierr.InvalidValue("Empty attribute name")
	} else if slices.ContainsFunc(names, func(name string) bool { return len(name) > attr.MaxName }) {
		return attr.ErrLongName
	}
	return nil
}
