package dynamo_test

import "testing"

func TestUpdateThatOnlyRemovesCreatesNoItem(t *testing.T) {
	t.Parallel()
	g := newWorld(t, startCluster(t, nil)).gateway()
	g.create(2, false)
	const set = `"ExpressionAttributeValues": {":s": {"SS": ["a"]}}`
	for id, c := range map[string]struct {
		update             string
		creates, transacts bool
	}{
		"remove":            {`"UpdateExpression": "REMOVE holder"`, false, true},
		"nested":            {`"UpdateExpression": "REMOVE meta.holder, queue[0]"`, false, true},
		"members":           {`"UpdateExpression": "DELETE tags :s", ` + set, false, true},
		"both":              {`"UpdateExpression": "REMOVE holder DELETE tags :s", ` + set, false, true},
		"legacy":            {`"AttributeUpdates": {"holder": {"Action": "DELETE"}}`, false, false},
		"legacy members":    {`"AttributeUpdates": {"tags": {"Action": "DELETE", "Value": {"SS": ["a"]}}}`, false, false},
		"remove and set":    {`"UpdateExpression": "REMOVE holder SET tags = :s", ` + set, true, true},
		"remove and add":    {`"UpdateExpression": "ADD tags :s REMOVE holder", ` + set, true, true},
		"without an action": {`"AttributeUpdates": {}`, true, false},
	} {
		check := func(how, id string) {
			if a := g.do("GetItem", `{"TableName": "items", "Key": {"id": {"S": %q}}}`, id); (a.Item != nil) != c.creates {
				t.Errorf("after %s with %s, GetItem returns %s", how, c.update, a.Raw)
			}
		}
		if a := g.do("UpdateItem", `{"TableName": "items", "Key": {"id": {"S": %q}}, "ReturnValues": "ALL_NEW", %s}`, id, c.update); (a.Attributes != nil) != c.creates {
			t.Errorf("UpdateItem with %s returns %s", c.update, a.Raw)
		}
		check("UpdateItem", id)
		if c.transacts {
			g.do("TransactWriteItems", `{"TransactItems": [{"Update": {"TableName": "items", "Key": {"id": {"S": %q}}, %s}},
				{"Put": {"TableName": "items", "Item": {"id": {"S": "other"}}}}]}`, id+" in a transaction", c.update)
			check("a transaction", id+" in a transaction")
		}
	}
	for _, returned := range []string{"ALL_OLD", "UPDATED_OLD", "UPDATED_NEW"} {
		if a := g.do("UpdateItem", `{"TableName": "items", "Key": {"id": {"S": "absent"}}, "UpdateExpression": "REMOVE meta.holder DELETE tags :s", %s,
			"ReturnValues": %q, "ReturnConsumedCapacity": "INDEXES"}`, set, returned); a.Attributes != nil {
			t.Errorf("%s of a missing item is %s", returned, a.Raw)
		}
	}
	g.expect("ConditionalCheckFailedException", "UpdateItem",
		`{"TableName": "items", "Key": {"id": {"S": "absent"}}, "UpdateExpression": "REMOVE holder", "ConditionExpression": "attribute_exists(id)"}`)
}

func TestLegacyNotContainsFailsForAMissingAttribute(t *testing.T) {
	t.Parallel()
	g := newWorld(t, startCluster(t, nil)).gateway()
	g.create(1, false)
	const lacksKeep = `{"tags": {"ComparisonOperator": "NOT_CONTAINS", "AttributeValueList": [{"S": "keep"}]}}`
	g.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": "untagged"}}}`)
	g.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": "tagged"}, "tags": {"SS": ["old"]}}}`)
	if a := g.do("Scan", `{"TableName": "items", "ScanFilter": %s}`, lacksKeep); len(a.Items) != 1 {
		t.Errorf("the filter passes %s", a.Raw)
	}
	for id, code := range map[string]string{"untagged": "ConditionalCheckFailedException", "absent": "ConditionalCheckFailedException", "tagged": ""} {
		g.expect(code, "DeleteItem", `{"TableName": "items", "Key": {"id": {"S": %q}}, "Expected": %s}`, id, lacksKeep)
	}
	g.do("DeleteItem", `{"TableName": "items", "Key": {"id": {"S": "untagged"}}, "ConditionExpression": "NOT contains(tags, :k)", "ExpressionAttributeValues": {":k": {"S": "keep"}}}`)
}
