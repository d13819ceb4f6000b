# Waiting for a member.
