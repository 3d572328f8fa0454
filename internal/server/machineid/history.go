package machineid

import (
	"errors"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// History infers from samples of a directory whether the key-value machine wrote it.
type History struct {
	// Machine is the one that is about to use the directory.
	Machine machine.Machine
	// Used reports that there was at least one sample.
	Used bool

	storeResult, foreignResult bool // a successful key-value result; one that does not decode
	storeWrite, foreignCall    bool // a key-value write; an operation that does not decode
	rejected                   bool // the key-value machine has refused such an operation
	invalidCall, anyResult     bool // a key-value operation that breaks a rule, such as an empty key; a result of any kind
	wraps                      bool // Machine gave a key-value result for a logged operation
}

// AddResult takes a result that the directory's machine once returned.
func (h *History) AddResult(result []byte) {
	h.Used, h.anyResult = true, true
	switch r, err := kv.DecodeResult(result); {
	case err != nil:
		h.foreignResult = true
	case r.Code == kv.CodeOK:
		h.storeResult = true
	case r.Code == kv.CodeMalformed:
		h.rejected = true
	}
}

// AddCall takes an operation from the directory's log. Key-value reads say
// nothing, because health checks have sent them to every kind of cluster.
func (h *History) AddCall(call machine.Call) {
	op, err := kv.DecodeOp(call.Op)
	if err == nil && kv.ReadOnly(op) {
		return
	}
	h.Used = true
	malformed := errors.Is(err, kv.CodeMalformed)
	h.foreignCall = h.foreignCall || malformed
	h.invalidCall = h.invalidCall || err != nil && !malformed
	h.storeWrite = h.storeWrite || err == nil
	h.wraps = h.wraps || answersAsStore(h.Machine, call)
}

// Writer returns the machine that wrote the directory. It returns the zero ID if
// the samples do not tell, or if Machine gives key-value results as the writer did.
// An inference from operations alone is not certain: clients can send anything.
func (h *History) Writer() (id ID, certain bool) {
	// Ordinary clients send invalid calls too, so those count only if no result tells more.
	foreignCall := h.foreignCall || h.invalidCall && !h.anyResult
	switch {
	case h.foreignResult, foreignCall && !h.storeWrite && !h.rejected:
		return ID{Kind: Custom}, h.foreignResult
	case !h.wraps && (h.storeResult || h.storeWrite && !foreignCall):
		return ID{Kind: KeyValue}, h.storeResult
	}
	return ID{}, false
}
