// Package embedding tells whether a machine has the marker of machine.Stateless only because it
// embeds another machine. Go's type system cannot express that, so this package uses reflection. Its
// result depends on nothing but a type, which is why the otherwise pure package sim may import it.
package embedding
