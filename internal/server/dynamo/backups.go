package dynamo

import (
	"cmp"
	"context"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
)

// maxRecoveryDays is also the default.
const maxRecoveryDays = 35

type continuousBackupsOutput struct {
	ContinuousBackupsDescription struct {
		ContinuousBackupsStatus        string
		PointInTimeRecoveryDescription struct {
			PointInTimeRecoveryStatus string
			RecoveryPeriodInDays      int64 `json:",omitzero"`
		}
	}
}

// withRecovery describes the period in days that do returns for a table.
func (c *call) withRecovery(given *string, do func(name string) (int64, error)) (out continuousBackupsOutput, _ error) {
	d := &out.ContinuousBackupsDescription
	recovery := &d.PointInTimeRecoveryDescription
	_, err := c.withTable(given, func(name string) (_ *schema.Table, err error) {
		recovery.RecoveryPeriodInDays, err = do(name)
		return nil, err
	})
	if apierr.Is(err, apierr.NotFound) { // the operations on backups have their own code for that
		err = apierr.New(apierr.TableNotFound, "Table not found: %s", *given)
	}
	d.ContinuousBackupsStatus = "DISABLED"
	if recovery.RecoveryPeriodInDays > 0 {
		d.ContinuousBackupsStatus = "ENABLED"
	}
	recovery.PointInTimeRecoveryStatus = d.ContinuousBackupsStatus
	return out, err
}

func (c *call) describeContinuousBackups(ctx context.Context, in *tableInput) (continuousBackupsOutput, error) {
	return c.withRecovery(in.TableName, func(name string) (int64, error) { return c.store.RecoveryDays(ctx, name) })
}

type updateContinuousBackupsInput struct {
	tableInput
	PointInTimeRecoverySpecification *struct {
		PointInTimeRecoveryEnabled *bool
		RecoveryPeriodInDays       *int64
	}
}

func (c *call) updateContinuousBackups(ctx context.Context, in *updateContinuousBackupsInput) (out continuousBackupsOutput, _ error) {
	var v violations
	wanted := in.PointInTimeRecoverySpecification
	if v.required("pointInTimeRecoverySpecification", wanted != nil) {
		v.required("pointInTimeRecoverySpecification.pointInTimeRecoveryEnabled", wanted.PointInTimeRecoveryEnabled != nil)
		v.number("pointInTimeRecoverySpecification.recoveryPeriodInDays", wanted.RecoveryPeriodInDays, 1, maxRecoveryDays)
	}
	if err := v.err(); err != nil {
		return out, err
	}
	var days int64
	if *wanted.PointInTimeRecoveryEnabled {
		days = *cmp.Or(wanted.RecoveryPeriodInDays, new(int64(maxRecoveryDays)))
	}
	return c.withRecovery(in.TableName, func(name string) (int64, error) { return days, c.store.SetRecoveryDays(ctx, name, days) })
}
