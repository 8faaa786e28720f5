package setting

// These are the defaults that embedded.ConfigFromEnv applies, and that the help of "catga serve" shows.
const (
	DefaultServerDir  = "catga-data"
	DefaultServerAddr = "127.0.0.1:4222"
	DefaultPeerAddr   = ":6222"
)
