// Package eventspace makes sure that a full stream of events loses none that a running consumer group has yet to handle.
//
// A subscription holds its unhandled events while it has a node, and for an hour afterwards. All other events are history,
// which only a rewind or a returning group can want. Three rules follow:
//
//  1. When the stream is crowded, publishers and dispatchers remove the oldest history. They do so kind by kind if a held
//     event is in the way, so that one subscription takes space only for the events that it wants.
//  2. If no history is left, a publisher waits while the events of its kind take too much of the stream. The space that
//     remains is for other kinds, and for the events that subscribers publish, who would otherwise wait for themselves.
//  3. The stream refuses whatever else does not fit, such as a burst from many nodes.
//
// A stream that an earlier release has created evicts instead of refusing, so it lacks the third rule. If a node may not
// purge such a stream either, it applies the second rule to an estimate of the held bytes.
//
// Where to look:
//
//   - How much of the stream may an event use? usage.go.
//   - Which events are history? holders.go, and hold.go of package groupstate.
//   - How is history removed, and when does one failing event hold the stream? space.go.
//   - When does a publisher measure, wait or give up? gate.go, with allowance.go.
package eventspace
