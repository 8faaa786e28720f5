package handler

import "runtime"

// Go calls f, which runs a handler, on a new goroutine with a pre-grown stack.
func Go(f func()) {
	go func() {
		growStack()
		f()
	}()
}

// growStack grows the stack of a new goroutine to a size that suffices for most handlers. Growing it later, deep inside
// JSON decoding, copies many frames and costs a quarter of a short handler's run time.
//
//go:noinline
func growStack() {
	var frame [4 << 10]byte
	runtime.KeepAlive(&frame)
}
