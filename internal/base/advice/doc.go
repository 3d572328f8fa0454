// Package advice defines the error that tells a user the cause of a failure and
// the next step. Users know it as client.Error.
package advice
