package dynamo_test

import (
	"strings"
	"testing"
	"time"
)

func TestUnknownParametersOfADefinitionAreRefused(t *testing.T) {
	t.Parallel()
	g := newWorld(t, startCluster(t, nil)).gateway()
	const create = `{"TableName": "items", "BillingMode": "PAY_PER_REQUEST", "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"%s}],
		"AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}]%s}`
	refused := func(words, operation, format string, args ...any) {
		t.Helper()
		if a := g.expect("ValidationException", operation, format, args...); !strings.Contains(a.Message, words) {
			t.Errorf("want a refusal with %q, got %.300s", words, a.Raw)
		}
	}
	refused("VectorIndexes", "CreateTable", create, "", `, "VectorIndexes": [{"IndexName": "near"}]`)
	refused("GlobalTableSourceArn", "CreateTable", create, "", `, "GlobalTableSourceArn": "arn:aws:dynamodb:x:444455556666:table/items"`)
	refused("Descending", "CreateTable", create, `, "Descending": true`, "")
	refused("VectorIndexes", "CreateTable", create, "", `, "OnDemandThroughput": {"MaxReadRequestUnits": 9223372036854775807}, "VectorIndexes": [{}]`)
	refused("nested too deeply", "CreateTable", create, "", `, "A": `+strings.Repeat("[", 1000)+strings.Repeat("]", 1000))
	g.expect("ResourceNotFoundException", "DescribeTable", `{"TableName": "items"}`)

	g.do("CreateTable", create, `, "Descending": false`, `, "VectorIndexes": [], "GlobalTableSourceArn": "", "A": null, "B": {"C": {}},
		"StreamSpecification": {"StreamEnabled": false, "StreamViewType": "KEYS_ONLY"}, "SSESpecification": {"Enabled": false, "SSEType": "KMS", "KMSMasterKeyId": "k"}`)
	refused("MultiRegionConsistency", "UpdateTable", `{"TableName": "items", "MultiRegionConsistency": "STRONG"}`)
	g.do("UpdateTable", `{"TableName": "items", "DeletionProtectionEnabled": false, "GlobalTableWitnessUpdates": []}`)
}

func TestPointInTimeRecoverySetsTheHistory(t *testing.T) {
	t.Parallel()
	g := newWorld(t, startCluster(t, nil)).gateway()
	const update = `{"TableName": "items", "PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": %s}}`
	g.expect("TableNotFoundException", "DescribeContinuousBackups", `{"TableName": "items"}`)
	g.expect("TableNotFoundException", "UpdateContinuousBackups", update, "false")
	g.create(1, false)
	const day = 24 * time.Hour
	for i, step := range []struct {
		operatorSets time.Duration // unless 0
		request      string        // unless empty
		described    string
		history      time.Duration
	}{
		{0, "true", `"ENABLED","RecoveryPeriodInDays":35}`, 35 * day},
		{0, `true, "RecoveryPeriodInDays": 7`, `"ENABLED","RecoveryPeriodInDays":7}`, 7 * day},
		{0, "false", `"DISABLED"}`, 0},
		{90 * day, "false", `"DISABLED"}`, 90 * day},
		{0, "true", `"ENABLED","RecoveryPeriodInDays":35}`, 90 * day},
		{0, "false", `"DISABLED"}`, 90 * day},
		{day, "true", `"ENABLED","RecoveryPeriodInDays":35}`, 35 * day},
		{day, "", `"DISABLED"}`, day},
		{10 * day, "false", `"DISABLED"}`, 10 * day},
	} {
		if step.operatorSets != 0 {
			g.must(g.table().SetHistory(t.Context(), step.operatorSets))
		}
		if step.request != "" {
			g.do("UpdateContinuousBackups", update, step.request)
		}
		a := g.do("DescribeContinuousBackups", `{"TableName": "items"}`)
		h, err := g.table().History(t.Context())
		if !strings.Contains(string(a.Raw), `"PointInTimeRecoveryStatus":`+step.described) || h.Period != step.history || err != nil {
			t.Errorf("after step %d, the history is %v (%v), and the description %s", i, h.Period, err, a.Raw)
		}
	}
	g.expect("ValidationException", "UpdateContinuousBackups", update, `true, "RecoveryPeriodInDays": 36`)
	if a := g.expect("UnknownOperationException", "RestoreTableToPointInTime", `{}`); !strings.Contains(a.Message, "`tagma revert`") {
		t.Errorf("restoring gives %s", a.Raw)
	}
	g.expect("ValidationException", "UpdateContinuousBackups", update, "null")
	g.expect("ValidationException", "UpdateContinuousBackups", `{"TableName": "items"}`)
}

func TestPointInTimeRecoveryKeepsALongerHistoryOfTheCluster(t *testing.T) {
	t.Parallel()
	g := newWorld(t, startCluster(t, map[string]string{"table-history": "0"})).gateway()
	g.create(1, false)
	a := g.do("UpdateContinuousBackups", `{"TableName": "items", "PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": true}}`)
	h, err := g.table().History(t.Context())
	if !strings.Contains(string(a.Raw), `"PointInTimeRecoveryStatus":"ENABLED"`) || h.Period != 0 || err != nil {
		t.Errorf("the table's own history is %v (%v), and the description %s", h.Period, err, a.Raw)
	}
}
