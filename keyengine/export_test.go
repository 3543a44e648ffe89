package keyengine

// Grantable exports grantable to the external tests.
var Grantable = grantable

// CustomerManagedOnly exposes customerManagedOnly to tests.
var CustomerManagedOnly = customerManagedOnly
