"""The file for Safe's CSV Airdrop app, which pays Ethereum addresses.

The app converts nothing: it sends each amount in units of the token. A token's unit can only be read from its
chain, so this module rejects the mismatches that it can recognize without one.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from ledger.owners import ETHEREUM
from ledger.payments import Payment
from pay.transfers import Order
from settings import PayoutSettings, iso_currency

ACCOUNT = ETHEREUM
MAX_ROWS = 500
NATIVE = "native"
_NATIVE_DECIMALS = 18
_COINS_WITH_ISO_CODES = ("MNT", "RON")  # of the chains Mantle and Ronin


class _Token(NamedTuple):
    symbol: str
    decimals: int


# Widely used tokens, by their addresses in lower case.
_TOKENS = {
    "0xa0b86991c6218b36c1d19d4a2e9eb0ce3606eb48": _Token("USDC", 6),  # Ethereum
    "0xdac17f958d2ee523a2206206994597c13d831ec7": _Token("USDT", 6),
    "0x6b175474e89094c44da98b954eedeac495271d0f": _Token("DAI", 18),
    "0x1abaea1f7c830bd89acc67ec4af516284b1bc33c": _Token("EURC", 6),
    "0xc02aaa39b223fe8d0a0e5c4f27ead9083c756cc2": _Token("WETH", 18),
    "0x2260fac5e5542a773aa44fbcfedf7c193bc2c599": _Token("WBTC", 8),
    "0xaf88d065e77c8cc2239327c5edb3a432268e5831": _Token("USDC", 6),  # Arbitrum
    "0x833589fcd6edb6e08f4c7c32d4f71b54bda02913": _Token("USDC", 6),  # Base
    "0x0b2c639c533813f4aa9d7837caf62653d097ff85": _Token("USDC", 6),  # Optimism
    "0x3c499c542cef5e3811e1192ce70d8cc03d5c3359": _Token("USDC", 6),  # Polygon
}
_UNITS = {"USD": "USD", "DAI": "USD", "EUR": "EUR", "ETH": "ETH", "BTC": "BTC"}  # by a part of a symbol


def check(settings: PayoutSettings, currency: str, decimals: int) -> None:
    """Raise ValueError unless a token is set, and has the payout's decimals as far as is known."""
    if not settings.token:
        coin = f", or `{NATIVE}` if {currency} is the chain's own coin" * _may_be_coin(settings, currency)
        raise ValueError(f"payouts.token is not set: give {_right_token(currency)}{coin}")
    known = (
        _Token(NATIVE, _NATIVE_DECIMALS) if settings.token == NATIVE else _TOKENS.get(settings.token.lower())
    )
    if known and decimals > known.decimals and not wrong_unit(settings, currency):
        raise ValueError(
            f"payouts.token is {known.symbol}, which has {known.decimals} decimals, but the payout has "
            f"{decimals}: set payouts.decimals to {known.decimals}"
        )


def wrong_unit(settings: PayoutSettings, currency: str) -> str:
    """Return why the token is not the payout's currency; "" if it may be."""
    known = _TOKENS.get((settings.token or "").lower())
    if settings.token == NATIVE and not _may_be_coin(settings, currency):
        sent = "the chain's own coin"
    elif known and _unit(known.symbol) != _unit(currency):
        sent = known.symbol
    else:
        return ""
    return (
        f"the payout is in {currency}, but payouts.token is {sent}, and nothing is converted: "
        f"set payouts.token to {_right_token(currency)}"
    )


def _right_token(currency: str) -> str:
    return f"the contract address of a token that is worth 1 {currency}"


def _may_be_coin(settings: PayoutSettings, currency: str) -> bool:
    """Whether a chain's own coin may have this name. National currencies and stablecoins are excluded."""
    if currency in _COINS_WITH_ISO_CODES:
        return settings.decimals == _NATIVE_DECIMALS
    is_gnosis_coin = currency.upper() == "XDAI"
    return is_gnosis_coin or not iso_currency(_unit(currency))


def _unit(symbol: str) -> str:
    """Return what one token is worth, as far as its symbol shows: USD for USDC."""
    return next((unit for part, unit in _UNITS.items() if part in symbol.upper()), symbol)


def why_not(_payment: Payment) -> str:
    """Return "": the format takes every address and amount."""
    return ""


def encode(order: Order, _part: int, payments: Sequence[Payment]) -> bytes:
    """Return the CSV file. It has no final newline, which the app would count as a row.

    The column `id` is for the number of an NFT, so it stays empty."""
    token = f"{NATIVE}," if order.settings.token == NATIVE else f"erc20,{order.settings.token}"
    rows = (f"{token},{each.account},{each.amount}," for each in payments)
    return "\n".join(("token_type,token_address,receiver,amount,id", *rows)).encode()
