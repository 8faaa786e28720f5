package redis

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	goredis "github.com/redis/go-redis/v9"
)

const clusterAdvice = "Redis Cluster is not supported: use a standalone Redis, with or without replicas"

// advice maps a Redis error code to the way to fix it.
var advice = map[string]string{
	"WRONGPASS": "correct the user and the password in the URL",
	"NOAUTH":    "add the password to the URL, as in redis://:password@host:6379/0",
	"NOPERM":    "allow the command for this user with ACL SETUSER",
	"READONLY":  "use the address of the primary, not of a replica",
	"OOM":       "raise maxmemory, or delete keys",
	"MISCONF":   "free disk space on the Redis host, or check the Redis log",
	"WRONGTYPE": "another program uses the key: choose another name, or another database such as redis://host:6379/1",
	"LOADING":   "wait until Redis has loaded its dataset",

	"MOVED":       clusterAdvice,
	"ASK":         clusterAdvice,
	"CROSSSLOT":   clusterAdvice,
	"CLUSTERDOWN": clusterAdvice,
}

// addAdvice wraps a Redis error with advice on how to fix it. Other errors are returned unchanged.
func addAdvice(err error) error {
	code := errorCode(err)
	switch {
	case code == "ERR" && strings.Contains(err.Error(), "in cluster mode"): // the reply to SELECT
		return fmt.Errorf("refused by Redis: %w: %s", err, clusterAdvice)
	case code != "" && advice[code] != "":
		return fmt.Errorf("refused by Redis: %w: %s", err, advice[code])
	case code != "":
		return fmt.Errorf("refused by Redis: %w", err)
	case isConnectionError(err):
		return fmt.Errorf("cannot reach Redis: %w: start it, or correct its address", err)
	}
	return err
}

// errorCode returns the first word of a Redis error reply, or "" if err is not an error reply.
func errorCode(err error) string {
	reply, ok := errors.AsType[goredis.Error](err)
	if !ok {
		return ""
	}
	code, _, _ := strings.Cut(reply.Error(), " ")
	return code
}

// isConnectionError reports whether err means that Redis did not reply.
func isConnectionError(err error) bool {
	_, ok := errors.AsType[net.Error](err)
	return ok || errors.Is(err, io.EOF)
}

// isTemporary reports whether retrying may succeed.
func isTemporary(err error) bool {
	return isConnectionError(err) || errors.Is(err, errJustStarted) || errors.Is(err, errKeyVanished) ||
		errorCode(err) == "LOADING"
}
