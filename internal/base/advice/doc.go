// Package advice defines the error that tells a user the cause of a failure and
// the next step. Users know it as client.Error.
//
// Every constructor takes the next step before the cause, because the cause is a format
// whose arguments follow it. Constructors in other packages use the same order.
package advice
