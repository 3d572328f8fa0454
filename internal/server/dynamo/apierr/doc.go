// Package apierr has the errors of DynamoDB's API. Clients decide by an error's code whether to repeat a request, and
// some match its text, so both follow DynamoDB wherever it has the same error.
package apierr
