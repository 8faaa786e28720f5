// Package lazy has a ticker that skips the ticks at which nothing is due, which keeps an idle node asleep.
package lazy
