"""The file for Safe's CSV Airdrop app, which pays Ethereum addresses.

The app converts nothing: it sends each amount in units of the token. A token's unit can only be read from its
chain, so this module rejects the mismatches that it can recognize without one.
"""

from __future__ import annotations

from collections.abc import Sequence

from super_node.ledger.enrollment.account_syntax import ETHEREUM
from super_node.pay.transfers import PayerError, PaymentOrder, Transfer
from super_node.pay.variables import VARIABLE_PREFIX
from super_node.settings import PayoutSettings, iso_currency

ACCOUNT = ETHEREUM
MAX_ROWS = 500
NATIVE = "native"
_HEADER = b"token_type,token_address,receiver,amount,id"
_NATIVE_DECIMALS = 18
_COINS_WITH_ISO_CODES = ("MNT", "RON")  # of the chains Mantle and Ronin

# Widely used tokens, by their addresses in lower case.
KNOWN_TOKENS = {
    "0xa0b86991c6218b36c1d19d4a2e9eb0ce3606eb48": "USDC",
    "0xdac17f958d2ee523a2206206994597c13d831ec7": "USDT",
    "0x6b175474e89094c44da98b954eedeac495271d0f": "DAI",
    "0x1abaea1f7c830bd89acc67ec4af516284b1bc33c": "EURC",
    "0xc02aaa39b223fe8d0a0e5c4f27ead9083c756cc2": "WETH",
    "0x2260fac5e5542a773aa44fbcfedf7c193bc2c599": "WBTC",
    "0xaf88d065e77c8cc2239327c5edb3a432268e5831": "USDC",  # Arbitrum
    "0x833589fcd6edb6e08f4c7c32d4f71b54bda02913": "USDC",  # Base
    "0x0b2c639c533813f4aa9d7837caf62653d097ff85": "USDC",  # Optimism
    "0x3c499c542cef5e3811e1192ce70d8cc03d5c3359": "USDC",  # Polygon
}
_UNITS = {"USD": "USD", "DAI": "USD", "EUR": "EUR", "ETH": "ETH", "BTC": "BTC"}  # by a part of a symbol


def plan_mismatch(_currency: str, _decimals: int) -> None:
    """Return None: a token can have any unit."""


def check(settings: PayoutSettings, currency: str) -> None:
    """Raise ValueError unless the token may be worth one unit of the payout's currency."""
    if (settings.currency or "").upper() != currency.upper():
        # Only a variable takes precedence over `settings set`.
        raise ValueError(
            f"the payout is in {currency}, but payouts.currency is not, so payouts.token may have another "
            f"unit: repeat the command with the variables {VARIABLE_PREFIX}CURRENCY={currency} and "
            f"{VARIABLE_PREFIX}TOKEN set to a token that is worth 1 {currency}"
        )
    if not settings.token:
        problem = f"is not set: give {_right_token(currency)}"
        if _may_be_coin(settings, currency):
            problem += f", or `{NATIVE}` if {currency} is the chain's own coin"
        raise PayerError("token", problem)
    if sent := _other_unit(settings, currency):
        problem = f"is {sent}, but the payout is in {currency}, and nothing is converted"
        raise PayerError("token", f"{problem}: give {_right_token(currency)}")


def _other_unit(settings: PayoutSettings, currency: str) -> str:
    """Return what the token is if it is not the payout's currency; "" if it may be."""
    token = settings.token or ""
    if token == NATIVE:
        return "" if _may_be_coin(settings, currency) else "the chain's own coin"
    symbol = token.partition(":")[2] or KNOWN_TOKENS.get(token.lower(), "")
    if iso_currency(symbol) and symbol.upper() not in _COINS_WITH_ISO_CODES:  # as in native:EUR
        return "the chain's own coin"
    return symbol if _unit(symbol) != _unit(currency) else ""


def _right_token(currency: str) -> str:
    advice = f"the contract address of a token that is worth 1 {currency}"
    if _unit(currency) == "USD":
        advice += f", or `{NATIVE}:xDAI` if the Safe is on Gnosis Chain"
    return advice


def _may_be_coin(settings: PayoutSettings, currency: str) -> bool:
    """Whether a chain's own coin may have this name. National currencies and stablecoins are excluded."""
    if currency in _COINS_WITH_ISO_CODES:
        return settings.decimals == _NATIVE_DECIMALS
    is_gnosis_coin = currency.upper() == "XDAI"
    return is_gnosis_coin or not iso_currency(_unit(currency))


def _unit(symbol: str) -> str:
    """Return what one token is worth, as far as its symbol shows: USD for USDC."""
    return next((unit for part, unit in _UNITS.items() if part in symbol.upper()), symbol.upper())


def why_not(_payment: Transfer) -> str:
    """Return "": the format takes every address and amount."""
    return ""


def encode(order: PaymentOrder, _part: int, payments: Sequence[Transfer]) -> bytes:
    """Return the CSV file. It has no final newline, which the app would count as a row.

    The column `id` is for the number of an NFT, so it stays empty."""
    token = order.settings.token or ""
    columns = f"{NATIVE}," if token.startswith(NATIVE) else f"erc20,{token}"
    rows = [f"{columns},{payment.account},{payment.amount},".encode() for payment in payments]
    return b"\n".join([_HEADER, *rows])
