package machine

// IsPermanent returns what Call.Permanent would be, for Due and Expire, which get only rows.
func IsPermanent(rows Rows) bool {
	r, ok := rows.(interface{ Permanent() bool })
	return ok && r.Permanent()
}
