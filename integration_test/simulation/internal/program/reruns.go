package program

// These operations run something again under the same name.
const (
	// Replace starts the invoice Op.Name with ReplaceFailed. The job works for Op.For, and ends as Op.Value says.
	Replace       Verb = "replace"
	CancelInvoice Verb = "cancel-invoice"
	// RunOnStart declares the schedule Op.Name, which has no regular tick, with the option of that name.
	RunOnStart Verb = "run-on-start"
)

// The IDs of the invoices, which also say what their targets are.
const (
	InvoiceAny = "invoice-any"
	InvoiceKey = "invoice-key"
)

// The ways in which an invoice ends.
const (
	InvoiceSucceeds = iota
	InvoiceIsRejected
	InvoiceIsUndone
	InvoiceDies
)

// chooseInvoiceOp rarely lets an invoice succeed, because it then keeps its ID.
func (g *generator) chooseInvoiceOp() Op {
	name := pick(g, InvoiceAny, InvoiceAny, InvoiceKey)
	if g.on[string(Cancel)] && g.oneIn(4) {
		return Op{Do: CancelInvoice, Name: name}
	}
	op := Op{Do: Replace, Name: name, For: pick(g, 0, 0, Second, 3*Second)}
	if !g.oneIn(8) {
		op.Value = pick(g, InvoiceIsRejected, InvoiceIsUndone, InvoiceDies)
	}
	return op
}
