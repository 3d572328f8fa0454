package dynamo

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
)

// The limits of a table's definition.
const (
	maxLocalIndexes  = 5
	maxGlobalIndexes = 20
	maxIncluded      = 100 // attributes that all indexes together name
	maxKeyPart       = 4   // attributes in the partition key or the sort key of a global index
	maxAttributeName = 255 // characters of one that a definition names
)

type attributeDefinition struct{ AttributeName, AttributeType string }

// attributeDefinitions give the types of the attributes that keys have.
type attributeDefinitions []attributeDefinition

func (all attributeDefinitions) check(v *violations) {
	for i, d := range all {
		at := fmt.Sprintf("attributeDefinitions.%d.member.", i+1)
		v.text(at+"attributeName", d.AttributeName, 1, maxAttributeName)
		v.required(at+"attributeType", d.AttributeType != "")
		v.enum(at+"attributeType", d.AttributeType, "B", "N", "S")
	}
}

// types returns them by name.
func (all attributeDefinitions) types() (map[string]attr.Type, error) {
	types := map[string]attr.Type{}
	for _, d := range all {
		if types[d.AttributeName] != "" {
			return nil, apierr.InvalidValue("Cannot have two attributes with the same name")
		}
		types[d.AttributeName] = attr.Type(d.AttributeType)
	}
	return types, nil
}

type keyElement struct{ AttributeName, KeyType string }

type keySchema []keyElement

func (k keySchema) check(v *violations, at string, most int) {
	if !v.required(at, k != nil) {
		return
	}
	var shown []string
	for i, e := range k[:min(len(k), 2*most)] {
		shown = append(shown, fmt.Sprintf("KeySchemaElement(attributeName=%s, keyType=%s)", e.AttributeName, e.KeyType))
		at := fmt.Sprintf("%s.%d.member.", at, i+1)
		v.text(at+"attributeName", e.AttributeName, 1, maxAttributeName)
		v.required(at+"keyType", e.KeyType != "")
		v.enum(at+"keyType", e.KeyType, "HASH", "RANGE")
	}
	v.bounds(quote("["+strings.Join(shown, ", ")+"]"), at, "length", int64(len(k)), 1, int64(most))
}

// key returns the key, whose two parts may each have up to most attributes.
func (k keySchema) key(types map[string]attr.Type, most int) (key schema.Key, _ error) {
	if len(types) < len(k) && most == 1 {
		return key, apierr.Invalid("Invalid KeySchema: Some index key attribute have no definition")
	}
	for i, e := range k {
		a := schema.Attribute{Name: e.AttributeName, Type: types[e.AttributeName]}
		switch {
		case i == 0 && e.KeyType != "HASH":
			return key, apierr.Invalid("Invalid KeySchema: The first KeySchemaElement is not a HASH key type")
		case key.Has(a.Name):
			return key, apierr.Invalid("Invalid KeySchema: The attribute %s is named twice", a.Name)
		case a.Type == "":
			return key, apierr.InvalidValue("Some index key attributes are not defined in AttributeDefinitions. Keys: [%s]", a.Name)
		case e.KeyType == "HASH" && key.Sort == nil && len(key.Partition) < most:
			key.Partition = append(key.Partition, a)
		case e.KeyType == "RANGE" && len(key.Sort) < most:
			key.Sort = append(key.Sort, a)
		default:
			return key, apierr.Invalid("Invalid KeySchema: It must have at most %d of the key type HASH, followed by at most %[1]d of the key type RANGE", most)
		}
	}
	return key, nil
}

func describeKey(key schema.Key) (k keySchema) {
	for i, a := range key.Attributes() {
		if i < len(key.Partition) {
			k = append(k, keyElement{a.Name, "HASH"})
		} else {
			k = append(k, keyElement{a.Name, "RANGE"})
		}
	}
	return k
}

// throughputInput has the capacity settings of a table or index.
type throughputInput struct {
	ProvisionedThroughput *struct{ ReadCapacityUnits, WriteCapacityUnits *int64 }
	OnDemandThroughput    *struct{ MaxReadRequestUnits, MaxWriteRequestUnits *int64 }
	WarmThroughput        *struct{ ReadUnitsPerSecond, WriteUnitsPerSecond *int64 }
}

func (t *throughputInput) check(v *violations, at string) {
	if p := t.ProvisionedThroughput; p != nil {
		check := func(name string, n *int64) {
			v.required(at+"provisionedThroughput."+name, n != nil)
			v.number(at+"provisionedThroughput."+name, n, 1, math.MaxInt64)
		}
		check("readCapacityUnits", p.ReadCapacityUnits)
		check("writeCapacityUnits", p.WriteCapacityUnits)
	}
}

// applyTo changes the settings that are given.
func (t *throughputInput) applyTo(c *schema.Capacity) {
	set := func(u *schema.Units, read, write *int64) {
		*u = schema.Units{Read: *cmp.Or(read, &u.Read), Write: *cmp.Or(write, &u.Write)}
	}
	if p := t.ProvisionedThroughput; p != nil {
		set(&c.Provisioned, p.ReadCapacityUnits, p.WriteCapacityUnits)
	}
	if p := t.OnDemandThroughput; p != nil {
		set(&c.Maximum, p.MaxReadRequestUnits, p.MaxWriteRequestUnits)
	}
	if p := t.WarmThroughput; p != nil {
		set(&c.Warm, p.ReadUnitsPerSecond, p.WriteUnitsPerSecond)
	}
}

type projectionDefinition struct {
	ProjectionType   schema.Projection
	NonKeyAttributes []string `json:",omitzero"`
}

type indexDefinition struct {
	IndexName  string
	KeySchema  keySchema
	Projection *projectionDefinition
	throughputInput
}

func (d *indexDefinition) check(v *violations, at string) {
	v.name(at+"indexName", d.IndexName)
	d.KeySchema.check(v, at+"keySchema", 2*maxKeyPart)
	d.throughputInput.check(v, at)
	if p := d.Projection; v.required(at+"projection", p != nil) {
		v.enum(at+"projection.projectionType", string(p.ProjectionType), string(schema.All), string(schema.Include), string(schema.KeysOnly))
		if p.NonKeyAttributes != nil {
			list(v, at+"projection.nonKeyAttributes", p.NonKeyAttributes, 1, maxIncluded)
		}
		for _, name := range p.NonKeyAttributes {
			v.text(at+"projection.nonKeyAttributes.member", name, 1, maxAttributeName)
		}
	}
}

// addTo adds the index to a table, in the state and with the kind that x has.
func (d *indexDefinition) addTo(t *schema.Table, x schema.Index, types map[string]attr.Type) (err error) {
	x.Name, x.ID, x.Projection, x.Included = d.IndexName, rand.Text()[:schema.IDLength], d.Projection.ProjectionType, d.Projection.NonKeyAttributes
	most := maxKeyPart
	if x.Local {
		most = 1
	} else {
		d.applyTo(&x.Capacity)
	}
	if x.Key, err = d.KeySchema.key(types, most); err != nil {
		return err
	}
	switch {
	case x.Local && t.Key.Sort == nil:
		return apierr.InvalidValue("Table KeySchema does not have a range key, which is required when specifying a LocalSecondaryIndex")
	case x.Local && x.Key.Sort == nil:
		return apierr.InvalidValue("Index KeySchema does not have a range key for index: %s", x.Name)
	case x.Local && x.Key.Partition[0] != t.Key.Partition[0]:
		return apierr.InvalidValue("Index KeySchema does not have the same leading hash key as table KeySchema for index: %s. index hash key: %s, table hash key: %s",
			x.Name, x.Key.Partition[0].Name, t.Key.Partition[0].Name)
	case x.Projection == "":
		return apierr.InvalidValue("Unknown ProjectionType: null")
	case x.Projection != schema.Include && x.Included != nil:
		return apierr.InvalidValue("ProjectionType is %s, but NonKeyAttributes is specified", x.Projection)
	case x.Projection == schema.Include && x.Included == nil:
		return apierr.InvalidValue("ProjectionType is INCLUDE, but NonKeyAttributes is not specified")
	case t.Index(x.Name) != nil:
		return apierr.InvalidValue("Duplicate index name: %s", x.Name)
	case !x.Local && t.OnDemand && d.ProvisionedThroughput != nil:
		return apierr.InvalidValue("ProvisionedThroughput should not be specified for index: %s when BillingMode is PAY_PER_REQUEST", x.Name)
	case !x.Local && !t.OnDemand && d.ProvisionedThroughput == nil:
		return apierr.InvalidValue("ProvisionedThroughput must be specified for index: %s", x.Name)
	}
	t.Indexes = append(t.Indexes, x)
	return checkIndexLimits(t)
}

func checkIndexLimits(t *schema.Table) error {
	local, included := 0, 0
	for _, x := range t.Indexes {
		included += len(x.Included)
		if x.Local {
			local++
		}
	}
	switch {
	case local > maxLocalIndexes:
		return apierr.InvalidValue("Number of LocalSecondaryIndexes exceeds per-table limit of %d", maxLocalIndexes)
	case len(t.Indexes)-local > maxGlobalIndexes:
		return apierr.InvalidValue("GlobalSecondaryIndex count exceeds the per-table limit of %d", maxGlobalIndexes)
	case included > maxIncluded:
		return apierr.InvalidValue("Number of projected attributes in all indexes exceeds limit of %d", maxIncluded)
	}
	return nil
}

// tableSettings are the parameters that CreateTable and UpdateTable share.
type tableSettings struct {
	AttributeDefinitions      attributeDefinitions
	BillingMode, TableClass   string
	DeletionProtectionEnabled *bool
	StreamSpecification       *streamSpecification
	SSESpecification          *struct {
		Enabled                 bool
		SSEType, KMSMasterKeyID string
	}
	throughputInput
}

const (
	provisioned   = "PROVISIONED"
	payPerRequest = "PAY_PER_REQUEST"
)

func (s *tableSettings) check(v *violations) {
	s.AttributeDefinitions.check(v)
	s.throughputInput.check(v, "")
	s.StreamSpecification.check(v)
	v.enum("billingMode", s.BillingMode, provisioned, payPerRequest)
	v.enum("tableClass", s.TableClass, "STANDARD", "STANDARD_INFREQUENT_ACCESS")
	if s.SSESpecification != nil {
		v.enum("sSESpecification.sSEType", s.SSESpecification.SSEType, "AES256", "KMS")
	}
}

// applyTo changes the settings that are given. It refuses those on whose effect an application would rely.
func (s *tableSettings) applyTo(t *schema.Table) error {
	if s.BillingMode != "" {
		t.OnDemand = s.BillingMode == payPerRequest
	}
	t.Class, t.Protected = cmp.Or(s.TableClass, t.Class), *cmp.Or(s.DeletionProtectionEnabled, &t.Protected)
	s.throughputInput.applyTo(&t.Capacity)
	switch {
	case s.SSESpecification != nil && s.SSESpecification.Enabled:
		return apierr.Invalid("Encryption with a KMS key is not supported. Leave out SSESpecification, and encrypt the nodes' disks.")
	case t.OnDemand && s.ProvisionedThroughput != nil:
		return apierr.InvalidValue("Neither ReadCapacityUnits nor WriteCapacityUnits can be specified when BillingMode is PAY_PER_REQUEST")
	case !t.OnDemand && t.Capacity.Provisioned == schema.Units{}:
		return apierr.InvalidValue("ReadCapacityUnits and WriteCapacityUnits must both be specified when BillingMode is PROVISIONED")
	case t.OnDemand:
		t.Capacity.Provisioned = schema.Units{}
		for i := range t.Indexes {
			t.Indexes[i].Capacity.Provisioned = schema.Units{}
		}
	}
	return s.StreamSpecification.applyTo(t)
}

// checkAllUsed refuses a definition of an attribute that no key has.
func checkAllUsed(t *schema.Table, types map[string]attr.Type) error {
	used := t.Attributes()
	for name := range types {
		if !slices.ContainsFunc(used, func(a schema.Attribute) bool { return a.Name == name }) {
			return apierr.InvalidValue("Number of attributes in KeySchema does not exactly match number of attributes defined in AttributeDefinitions")
		}
	}
	return nil
}
