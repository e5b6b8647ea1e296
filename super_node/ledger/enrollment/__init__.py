"""Who is enrolled: followers and their terms, owners, and the audit trail of changes to them."""
