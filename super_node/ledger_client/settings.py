"""The SETTINGS commands."""

from __future__ import annotations

from super_node.ledger.settings_replies import SettingsReply
from super_node.ledger_client.section import ClientSection, CommandWords


class SettingsCommands(ClientSection):
    """The commands about the shared settings."""

    def show(self) -> SettingsReply:
        """Return the settings that have been set, without secrets."""
        return self._json(SettingsReply, *show_command())

    def secrets(self) -> SettingsReply:
        """Return the settings that have been set, with their secrets."""
        return self._json(SettingsReply, "SETTINGS", "SECRETS")

    def set(self, key: str, value_json: str) -> None:
        """Change a setting that is not part of the pay plan."""
        self._send("SETTINGS", "SET", key, value_json)

    def set_plan_key(self, key: str, value_json: str, *, file_json: str, changes: int) -> None:
        """Change a key of the pay plan. file_json: the resulting PlanFile. changes: as in PLAN SET."""
        self._send("SETTINGS", "SET", key, value_json, file_json, changes)


def show_command() -> CommandWords:
    """Return SETTINGS SHOW."""
    return "SETTINGS", "SHOW"
