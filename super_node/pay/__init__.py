"""Turns the figures of a period into money: the pay plan, payment files and statements."""
