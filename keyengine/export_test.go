package keyengine

// Grantable exports grantable to the external tests.
var Grantable = grantable
