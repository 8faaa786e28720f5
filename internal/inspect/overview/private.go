package overview

import "github.com/catga/catga-go/internal/inspect/vitals"

// Private carries what only package dashboard reads in a public struct. Embedded under an unexported alias, it adds nothing
// to that struct's API.
type Private struct {
	noExitProof map[string]string
	symptoms    vitals.Symptoms
}

// PrivateOf returns the private part of an overview.
func PrivateOf(o Overview) Private { return Private{noExitProof: o.NoExitProof, symptoms: o.Symptoms} }

func (p Private) getPrivate() Private { return p }

// NoExitProofOf returns Overview.NoExitProof from a struct that embeds a [Private].
func NoExitProofOf(carrier interface{ getPrivate() Private }) map[string]string {
	return carrier.getPrivate().noExitProof
}

// SymptomsOf returns Overview.Symptoms from a struct that embeds a [Private].
func SymptomsOf(carrier interface{ getPrivate() Private }) vitals.Symptoms {
	return carrier.getPrivate().symptoms
}
