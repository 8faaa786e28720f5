// Package defaultlog provides the logger of a program that has configured none.
package defaultlog

import (
	"context"
	"log/slog"
)

// New returns a logger that passes warnings and errors to [slog.Default], and discards the rest.
func New() *slog.Logger {
	return slog.New(warnings{slog.Default().Handler()}) //nolint:forbidigo // This is the one use of the global logger.
}

// warnings discards the records below the level Warn.
type warnings struct{ slog.Handler }

func (h warnings) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn && h.Handler.Enabled(ctx, level)
}

func (h warnings) WithAttrs(attrs []slog.Attr) slog.Handler {
	return warnings{h.Handler.WithAttrs(attrs)}
}

func (h warnings) WithGroup(name string) slog.Handler { return warnings{h.Handler.WithGroup(name)} }
