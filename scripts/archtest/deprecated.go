package archtest

// Floors is the former name of [Layers].
//
// Deprecated: Use [Layers].
func Floors() []string {
	return Layers()
}

// RoomsHaveNoCircle is the former name of [ComponentsAreAcyclic].
//
// Deprecated: Use [ComponentsAreAcyclic].
func RoomsHaveNoCircle(t *Tree) []string {
	return ComponentsAreAcyclic(t)
}

// NoMachineWords is the former name of [NoLocalPathsOrRegistries].
//
// Deprecated: Use [NoLocalPathsOrRegistries].
func NoMachineWords(t *Tree) []string {
	return NoLocalPathsOrRegistries(t)
}

// LinksLeadSomewhere is the former name of [LinksResolve].
//
// Deprecated: Use [LinksResolve].
func LinksLeadSomewhere(t *Tree) []string {
	return LinksResolve(t)
}
