<!-- The head of an administrator's card in a bucket's settings: what holds now, and what the setting is for. -->
<script lang="ts">
  const { now, text }: { now: string; text: string } = $props()
</script>

<div>
  <p class="now">{now}</p>
  <p class="about">{text}</p>
</div>

<style>
  .now {
    font-weight: 600;
    overflow-wrap: anywhere;
  }
  .about {
    font-size: var(--text-small);
    color: var(--ink-soft);
  }
</style>
