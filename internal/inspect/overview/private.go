package overview

// Private carries what only package dashboard reads in a public struct. Embedded under an unexported alias, it adds nothing
// to that struct's API.
type Private struct{ noExitProof map[string]string }

// PrivateOf returns the private part of an overview.
func PrivateOf(o Overview) Private { return Private{noExitProof: o.NoExitProof} }

func (p Private) getPrivate() Private { return p }

// NoExitProofOf returns Overview.NoExitProof from a struct that embeds a [Private].
func NoExitProofOf(carrier interface{ getPrivate() Private }) map[string]string {
	return carrier.getPrivate().noExitProof
}
