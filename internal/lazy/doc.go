// Package lazy has variants of the standard library's ticker and contexts that cost nothing until they are needed. They
// keep an idle node asleep, and a short handler cheap.
package lazy
