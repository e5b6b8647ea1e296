"""A booking service, whose web workers are clients of three nodes. It needs fastapi and uvicorn.

super-raft serve booking:Hotel --id N    # for each of the nodes 1, 2 and 3
uvicorn booking:app --workers 4          # http://127.0.0.1:8000/docs shows the API
"""

from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from uuid import UUID

from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse
from super_raft import RaftClient, StateMachine


class Room(Enum):
    SINGLE = "single"
    DOUBLE = "double"


PRICES = {Room.SINGLE: Decimal("79.90"), Room.DOUBLE: Decimal("119.50")}


@dataclass
class Book:
    id: UUID  # chosen by the browser, so that a repeated request finds its own booking
    room: Room
    night: date
    guest: str


@dataclass
class Booking:
    id: UUID
    room: Room
    guest: str
    price: Decimal
    booked_at: datetime


@dataclass
class Bookings:
    by_slot: dict[tuple[date, Room], Booking] = field(default_factory=dict)


class TakenError(Exception):
    pass


class Hotel(StateMachine[Book, date, Bookings], errors=(TakenError,)):
    def __init__(self) -> None:
        self.bookings = Bookings()

    def apply(self, command: Book) -> Booking:
        now = datetime.fromtimestamp(self.log_time_ms / 1000, UTC)
        wanted = Booking(command.id, command.room, command.guest, PRICES[command.room], now)
        booking = self.bookings.by_slot.setdefault((command.night, command.room), wanted)
        if booking.id != command.id:
            raise TakenError(f"the {command.room.value} room is taken on {command.night}")
        return booking

    def query(self, question: date) -> list[Room]:
        return [room for room in Room if (question, room) not in self.bookings.by_slot]

    def snapshot(self) -> Bookings:
        return self.bookings

    def restore(self, state: Bookings) -> None:
        self.bookings = state


app = FastAPI()
client = RaftClient(machine=Hotel)  # each worker connects at its first request


@app.post("/bookings")
async def book(command: Book) -> Booking:
    return await client.propose(command)


@app.get("/free-rooms/{night}")
async def free_rooms(night: date) -> list[Room]:
    return await client.query(night)


@app.exception_handler(TakenError)
async def conflict(_request: Request, error: TakenError) -> JSONResponse:
    return JSONResponse({"detail": str(error)}, status_code=409)
