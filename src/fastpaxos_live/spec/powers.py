"""The powers of ten by which both cores scale a double to find its digits (codec/shortest.py)."""

POWER_FIRST, POWER_STEP, POWERS_COUNT = -348, 8, 87  # their exponents


def _power(exponent: int) -> tuple[int, int]:
    above, below = 10 ** max(exponent, 0), 10 ** max(-exponent, 0)
    shift = (64 + (below - 1).bit_length()) - above.bit_length()
    doubled = (above << max(shift + 1, 0)) // (below << max(-shift - 1, 0))
    return (doubled + 1) // 2, -shift


POWERS = [_power(POWER_FIRST + POWER_STEP * index) for index in range(POWERS_COUNT)]
"""Each as 64 significant bits, and the exponent of two."""
