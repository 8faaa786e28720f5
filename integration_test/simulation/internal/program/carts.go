package program

// A cart is a long-lived job that collects values. Op.Name is its ID, which also says what its target is.
const (
	// PushOrStart pushes Op.ID. With Op.Unique, it repeats the call after Op.For. With Op.Fails, the first run that receives
	// the value fails for good.
	PushOrStart Verb = "push-or-start"
	CancelCart  Verb = "cancel-cart"
)

// The IDs of the carts.
const (
	CartAny     = "cart-any"
	CartKey     = "cart-key"
	CartLane    = "cart-lane"
	CartMailbox = "cart-mailbox"
	CartChosen  = "cart-chosen"
)

const useCarts = "carts"

// chooseCartOp uses two of the carts in each program, so that its operations compete.
func (g *generator) chooseCartOp() Op {
	carts := []string{CartAny, CartKey, CartLane, CartMailbox, CartChosen}
	name := carts[(g.program.Seed+pick[uint64](g, 0, 0, 0, 2))%uint64(len(carts))]
	if g.on[string(Cancel)] && g.oneIn(10) {
		return Op{Do: CancelCart, Name: name}
	}
	op := Op{Do: PushOrStart, Name: name, Unique: g.oneIn(2), For: pick(g, 0, Second, 4*Second)}
	op.Fails = !op.Unique && op.For == Second
	return op
}
