// Package reference keeps the generated pages of the manual equal to the code. Only tests may
// import it.
//
// A test builds a page's text and passes it to [Check], or has [Render] fill the page's template in the
// directory pages. `make docs` runs those tests with -update-reference, which rewrites the pages
// instead. It finds them by their names, which begin with TestReference, in every package whose
// tests import this one.
//
// Its one rule: a page takes each name, number and description from the definition that the product
// uses, so that the page cannot go stale. A template only arranges them, and may have no number of its own.
//
// # Names in templates
//
// A template names a constant by its directory, as in "kv.MaxKey", whether it is exported or not. A third
// element selects a keyed value within a variable or function, as in "internal/host.DefaultSessions.Expiry".
// The values are read from the source, without building it. [Render] lists the functions that print them.
package reference
