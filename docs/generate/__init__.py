"""Generates docs/reference/ from the tables in the code. Run `make reference`.

Each page has a module with a function `page()`. Where the code has no description, as for reply fields,
the description is in web/openapi.json or in fields.yaml. tests/test_reference.py fails if a page is stale, or
if a description no longer matches what a running cluster returns.
"""
