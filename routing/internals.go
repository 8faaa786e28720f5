package routing

// Internal gives package cluster the operations that are not part of the API of this package. Applications have no use
// for the result, whose type and methods can change in any release.
func (r *Router) Internal() any { return internals{r} }

// internals implements routerInternals of package cluster. As methods of Router, its methods would be permanent, and
// would expose the internal types in their signatures.
type internals struct{ *Router }
